---
- name: Import the backup through one node
  run_once: true
  block:
    - name: List the cluster's topics
      ansible.builtin.command:
        argv: [headrace, topic, list, --format=json]
      register: __headrace_restore_topics
      changed_when: false
      check_mode: false
      when: headrace_backup_folder is not defined

    - name: Refuse to overwrite a cluster with a backup that was not named
      ansible.builtin.fail:
        msg: >-
          Nothing was changed: the cluster has topics, and no backup is named. Pass
          -e headrace_backup_folder=FOLDER for the output of backup.yml, or
          -e headrace_restore_from=URL for a bucket
      when:
        - headrace_backup_folder is not defined
        - __headrace_restore_user_topics | length > 0

    - name: Import the backup
      ansible.builtin.command:
        argv: "{{ ['headrace', 'cluster', 'restore', '-'] + (['--dry-run'] if ansible_check_mode else []) }}"
        stdin: "{{ lookup('ansible.builtin.file', __headrace_restore_folder ~ '/cluster.yaml') }}"
      register: __headrace_restore_import
      changed_when: true
      check_mode: false

    - name: Report the import
      ansible.builtin.debug:
        msg: "{{ __headrace_restore_import.stdout_lines }}"
