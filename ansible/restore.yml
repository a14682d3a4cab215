---
# Restores the output of backup.yml to the same or another cluster. Nothing is deleted. Users that
# are not defined in the inventory need new passwords.
#
#   ansible-playbook ansible/restore.yml -i inventories/production -e headrace_backup_folder=/srv/backup

- name: Restore cluster metadata
  hosts: headrace
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    headrace_backup_folder: headrace-backup
  tasks:
    - name: Import the backup
      ansible.builtin.command:
        argv: [headrace, cluster, restore, "-"]
        stdin: "{{ lookup('ansible.builtin.file', headrace_backup_folder ~ '/cluster.yaml') }}"
      changed_when: true
      run_once: true
