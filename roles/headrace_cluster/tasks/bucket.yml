---
- name: Probe the bucket from every node and set it
  ansible.builtin.command:
    argv: >-
      {{ ['headrace', 'storage', 'set', headrace_cluster_storage_url, '--format=json']
         + (['--dry-run'] if ansible_check_mode else []) }}
  register: __headrace_cluster_bucket
  changed_when: >-
    __headrace_cluster_bucket.rc == 0
    and (__headrace_cluster_bucket.stdout | from_json).url
        != (__headrace_cluster_bucket.stdout | from_json).previous_url
  # apply.yml fails at its end: while the store is down, operators may need to lower retention.
  failed_when: false
  check_mode: false
  when: not __headrace_cluster_defers_probe

- name: Warn that the bucket was not verified
  ansible.builtin.debug:
    msg: >-
      WARNING: {{ 'only the real run can probe the bucket, because the nodes change first'
                  if __headrace_cluster_defers_probe else __headrace_cluster_bucket_error }}
  when: __headrace_cluster_bucket.rc | default(1) != 0
