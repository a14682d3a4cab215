---
# Backs up node and cluster configuration, topic definitions, ACLs, quotas, schemas and committed
# offsets. Records are not included.
#
#   ansible-playbook ansible/backup.yml -i inventories/production -e headrace_backup_folder=/srv/backup

- name: Back up cluster metadata
  hosts: headrace
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    headrace_backup_folder: headrace-backup
  tasks:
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
        dest: "{{ headrace_backup_folder }}/cluster.yaml"
        mode: "0600"
      delegate_to: localhost
      become: false
      run_once: true

    - name: Save each node's configuration
      ansible.builtin.fetch:
        src: /etc/headrace/headrace.yaml
        dest: "{{ headrace_backup_folder }}/{{ inventory_hostname }}.yaml"
        flat: true
