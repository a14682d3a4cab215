---
# Backs up node and cluster configuration, topic definitions, ACLs, quotas, schemas and committed
# offsets. Records are not included.
#
#   ansible-playbook ansible/backup.yml -i inventories/production -e headrace_backup_folder=/srv/backup

- name: Back up cluster metadata
  hosts: headrace
  become: true
  gather_facts: false
  vars:
    __headrace_backup_setting: "{{ headrace_backup_folder | default('headrace-backup') }}"
    # A relative path starts at the working directory, unless it exists next to the playbook.
    __headrace_backup_path: >-
      {{ [playbook_dir if [playbook_dir, __headrace_backup_setting] | path_join is exists
          else '.' | realpath, __headrace_backup_setting | expanduser] | path_join }}
  roles:
    - role: headrace_ansible
      tags: [always]
  tasks:
    - name: Create the backup directory on the control node
      ansible.builtin.file:
        path: "{{ __headrace_backup_path }}"
        state: directory
        mode: "0700"
      delegate_to: localhost
      become: false
      run_once: true
      when: __headrace_backup_path is not directory

    - name: Read each node's configuration
      # Unreachable hosts drop out here.
      ansible.builtin.slurp:
        src: /etc/headrace/headrace.yaml
      register: __headrace_backup_node

    - name: Save each node's configuration
      ansible.builtin.copy:
        content: "{{ __headrace_backup_node.content | b64decode }}"
        dest: "{{ __headrace_backup_path }}/{{ inventory_hostname }}.yaml"
        mode: "0600"
        backup: true
      delegate_to: localhost
      become: false

    - name: Continue without the brokers that are down
      ansible.builtin.command:
        argv: [headrace, cluster, info]
      changed_when: false
      check_mode: false

    - name: Export cluster metadata
      ansible.builtin.command:
        argv: [headrace, cluster, backup, "-"]
      register: __headrace_backup
      changed_when: false
      check_mode: false
      run_once: true

    - name: Write the backup on the control node
      ansible.builtin.copy:
        content: "{{ __headrace_backup.stdout }}\n"
        dest: "{{ __headrace_backup_path }}/cluster.yaml"
        mode: "0600"
        backup: true
      delegate_to: localhost
      become: false
      run_once: true
