---
- name: Update the files of the config provider
  ansible.builtin.command:
    argv: >-
      {{ ['headrace', 'connect', 'prepare', __headrace_connect_secrets]
         + (['--prune'] if __headrace_connect_prune | default(false) else [])
         + (['--dry-run'] if ansible_check_mode else []) }}
    stdin: "{{ __headrace_connect_request | to_json(ensure_ascii=false) }}"
  register: __headrace_connect_prepared
  changed_when: __headrace_connect_prepared.rc == 0 and __headrace_connect_plan.changes | length > 0
  failed_when: false
  check_mode: false
  no_log: true

- name: Report errors in headrace_connectors
  ansible.builtin.fail:
    msg: "{{ __headrace_connect_prepared.stderr }}"
  when: __headrace_connect_prepared.rc != 0
