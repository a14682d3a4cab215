---
headrace_restore_cluster_id: ""
headrace_restore_at: ""
headrace_restore_topic_config: {}
headrace_restore_skip_damaged: false
headrace_restore_storage_url: "{{ headrace_storage_url | default('', true) }}"
headrace_restore_timeout_seconds: 86400
