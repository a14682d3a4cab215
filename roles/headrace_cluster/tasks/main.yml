---
- name: Check whether Headrace is installed
  ansible.builtin.stat:
    path: /usr/bin/headrace
  register: __headrace_cluster_program

- name: Apply cluster configuration and topics
  ansible.builtin.command:
    argv: >-
      {{ ['headrace', 'cluster', 'apply', '-', '--format=json']
         + (['--dry-run'] if ansible_check_mode else []) }}
    stdin: >-
      {{ {'properties': headrace_cluster_wanted, 'topics': headrace_cluster_topics}
         | to_json(ensure_ascii=false) }}
  register: __headrace_cluster_applied
  changed_when: >-
    __headrace_cluster_applied.rc == 0
    and (__headrace_cluster_applied.stdout | from_json).changes | length > 0
  failed_when: false
  check_mode: false
  run_once: true
  when: __headrace_cluster_needed | bool

- name: Report changes or errors
  ansible.builtin.assert:
    that: __headrace_cluster_applied.rc == 0
    success_msg: "{{ (__headrace_cluster_applied.stdout | from_json).changes }}"
    fail_msg: "{{ __headrace_cluster_applied.stderr }}"
  run_once: true
  when: __headrace_cluster_needed | bool
