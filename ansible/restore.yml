---
# With headrace_restore_from, restores a lost cluster and its records from a bucket. --check is a
# dry run, and a rerun resumes. The first command installs empty hosts without creating topics.
#
#   ansible-playbook ansible/site.yml -i inventories/production --skip-tags cluster,verify,connect
#   ansible-playbook ansible/restore.yml -i inventories/production -e headrace_restore_from=URL
#   ansible-playbook ansible/site.yml -i inventories/production
#
# With headrace_backup_folder, restores the output of backup.yml to the same or another cluster. That
# overwrites settings and committed offsets; --check lists them. Users that are not defined in the
# inventory need new passwords.
#
#   ansible-playbook ansible/restore.yml -i inventories/production -e headrace_backup_folder=/srv/backup

- name: Check the control node and reach the hosts
  hosts: headrace
  gather_facts: false
  roles:
    - role: headrace_ansible
      tags: [always]
  tasks:
    - name: Continue without the brokers that are down
      ansible.builtin.command:
        argv: [headrace, cluster, info]
      become: true
      changed_when: false
      check_mode: false

- name: Restore the cluster
  hosts: headrace
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Choose between a bucket and a file
      headrace_restore_source:
        unknown: "{{ __headrace_ansible_inventory.unknown }}"
      register: __headrace_restore_source
      run_once: true

    - name: Restore from a bucket
      ansible.builtin.include_role:
        name: headrace_restore
      when: __headrace_restore_source.is_bucket

    - name: Import the backup
      ansible.builtin.include_role:
        name: headrace_restore
        tasks_from: file
      when: not __headrace_restore_source.is_bucket
