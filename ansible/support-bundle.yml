---
# Downloads a diagnostic bundle from each node and each Connect worker. Passwords and keys are
# redacted, and records are not included, but a connector's error may quote one.
#
#   ansible-playbook ansible/support-bundle.yml -i inventories/production -e headrace_bundle_folder=case-7

- name: Collect support bundles
  hosts: headrace
  become: true
  gather_facts: false
  vars: &folder
    __headrace_bundle_setting: "{{ headrace_bundle_folder | default('headrace-bundle') }}"
    # A relative path starts at the working directory, unless it exists next to the playbook.
    __headrace_bundle_path: >-
      {{ [playbook_dir if [playbook_dir, __headrace_bundle_setting] | path_join is exists
          else '.' | realpath, __headrace_bundle_setting | expanduser] | path_join }}
  roles:
    - role: headrace_ansible
      tags: [always]
  tasks:
    - name: Create the bundle on the node
      ansible.builtin.command:
        argv: [headrace, debug, bundle, --output, /run/headrace-bundle.tar.gz]
      changed_when: false

    - name: Download the bundle
      ansible.builtin.fetch:
        src: /run/headrace-bundle.tar.gz
        dest: "{{ __headrace_bundle_path }}/{{ inventory_hostname }}.tar.gz"
        flat: true
      changed_when: false

    - name: Delete the bundle from the node
      ansible.builtin.file:
        path: /run/headrace-bundle.tar.gz
        state: absent
      changed_when: false

- name: Collect support bundles from the Connect workers
  # A pattern would warn about every inventory that has no such group.
  hosts: "{{ groups['headrace_connect'] | default([]) }}"
  become: true
  gather_facts: false
  vars: *folder
  roles:
    - role: headrace_ansible
      tags: [always]
  tasks:
    - name: Create the bundle on the worker
      ansible.builtin.command:
        argv: [headrace, connect, bundle, /etc/headrace-connect, --output, /run/headrace-bundle.tar.gz]
        removes: /etc/headrace-connect
      register: __headrace_bundle_worker
      changed_when: false

    - name: Report a worker without a bundle
      ansible.builtin.debug:
        msg: "WARNING: this host has no installed worker, so it has no bundle"
      when: __headrace_bundle_worker.start is none and not ansible_check_mode

    - name: Move the worker's bundle to the control node
      when: __headrace_bundle_worker.start is not none
      block:
        - name: Download the worker's bundle
          ansible.builtin.fetch:
            src: /run/headrace-bundle.tar.gz
            dest: "{{ __headrace_bundle_path }}/connect/{{ inventory_hostname }}.tar.gz"
            flat: true
          changed_when: false

        - name: Delete the bundle from the worker
          ansible.builtin.file:
            path: /run/headrace-bundle.tar.gz
            state: absent
          changed_when: false
