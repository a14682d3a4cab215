---
# Uninstalls Headrace. Data is kept unless headrace_remove_data is true.
#
#   ansible-playbook ansible/remove.yml -e headrace_remove_confirm=CLUSTER_NAME

- name: Remove Headrace
  hosts: headrace
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    headrace_remove_confirm: ""
    headrace_remove_data: false
  roles:
    - role: headrace_ansible
      tags: [always]
  tasks:
    - name: Require the cluster name as confirmation
      ansible.builtin.assert:
        that: headrace_remove_confirm == headrace_cluster_name
        fail_msg: >-
          This removes Headrace from every host of {{ headrace_cluster_name }}. To confirm, pass -e
          headrace_remove_confirm={{ headrace_cluster_name }}
        quiet: true

    - name: Detect the package manager
      ansible.builtin.command:
        cmd: which dpkg
      register: __headrace_remove_dpkg
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Remove the deb package (purge it if headrace_remove_data is set)
      ansible.builtin.apt:
        name: headrace
        state: absent
        purge: "{{ headrace_remove_data | bool }}"
        lock_timeout: 300
      when: __headrace_remove_dpkg.rc == 0

    - name: Remove the rpm package
      ansible.builtin.package:
        name: headrace
        state: absent
      when: __headrace_remove_dpkg.rc != 0

    - name: Delete the data directory
      # A purge skips mounted disks. If the data directory is a mount point, it is only emptied.
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      register: __headrace_remove_result
      failed_when: >-
        __headrace_remove_result is failed and 'resource busy' not in __headrace_remove_result.msg
      when: headrace_remove_data | bool
      # The default location depends on headrace_data_mount (see headrace_configure).
      loop: >-
        {{ [headrace_data_directory] if headrace_data_directory is defined
           else ['/var/lib/headrace/data', headrace_data_mount | default('/var/lib', true) ~ '/headrace'] }}

    - name: Delete the configuration, certificates and credentials that rpm leaves behind
      ansible.builtin.file:
        path: /etc/headrace
        state: absent
      when: headrace_remove_data | bool and __headrace_remove_dpkg.rc != 0

    - name: Remove the package cache and the unit's drop-in file
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop: [/var/cache/headrace-install, /etc/systemd/system/headrace.service.d/data-mount.conf]
