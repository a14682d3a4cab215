---
__headrace_restore_command: >-
  {{ ['headrace', 'cluster', 'restore', '--from=' ~ headrace_restore_from, '--format=json']
     + (['--cluster-id=' ~ headrace_restore_cluster_id] if headrace_restore_cluster_id else [])
     + (['--at=' ~ headrace_restore_at] if headrace_restore_at else [])
     + (['--skip-damaged'] if headrace_restore_skip_damaged | bool else [])
     + headrace_restore_topic_config.items() | map('join', '=')
       | map('regex_replace', '^', '--config=') | list }}
__headrace_restore_report: >-
  {{ (__headrace_restore_plan if ansible_check_mode else __headrace_restore_started).stdout | from_json }}
__headrace_restore_pending: >-
  {{ (__headrace_restore_status.stdout | from_json).topics | selectattr('restoring_partitions') | list }}
# The dry run precedes the step that sets the bucket.
__headrace_restore_warnings: >-
  {{ __headrace_restore_report.warnings | reject('search', 'this cluster has no bucket') | list
     if headrace_restore_storage_url else __headrace_restore_report.warnings }}
# A relative path starts at the working directory, unless it exists next to the playbook.
__headrace_restore_setting: "{{ headrace_backup_folder | default('headrace-backup') }}"
__headrace_restore_folder: >-
  {{ [playbook_dir if [playbook_dir, __headrace_restore_setting] | path_join is exists
      else '.' | realpath, __headrace_restore_setting | expanduser] | path_join }}
__headrace_restore_user_topics: >-
  {{ (__headrace_restore_topics.stdout | from_json).topics | map(attribute='name') | reject('match', '_')
     | reject('eq', headrace_verify_topic | default('headrace-verify')) }}
