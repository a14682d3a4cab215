---
# Applies the manifest __headrace_connect_access on a secured cluster.

- name: Apply users, roles and ACLs for Connect
  ansible.builtin.command:
    argv: "{{ ['headrace', 'security', 'apply', '-', '--format=json'] + ['--dry-run'] * ansible_check_mode }}"
    stdin: "{{ __headrace_connect_access | to_json(ensure_ascii=false) }}"
  register: __headrace_connect_granted
  changed_when: >-
    __headrace_connect_granted.rc == 0 and (__headrace_connect_granted.stdout | from_json).changes
    | length > 0
  failed_when: false
  check_mode: false
  delegate_to: "{{ __headrace_connect_broker.item }}"
  run_once: true
  no_log: true
  when: __headrace_connect_secured

- name: Report the changes or errors in ACLs
  ansible.builtin.assert:
    that: __headrace_connect_granted.rc == 0
    success_msg: >-
      {{ (__headrace_connect_granted.stdout | default('{}', true) | from_json).get('changes', []) }}
    fail_msg: "{{ __headrace_connect_granted.stderr }}"
  run_once: true
  when: __headrace_connect_granted is changed or __headrace_connect_granted.rc | default(0) != 0
