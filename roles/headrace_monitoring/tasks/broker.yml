---
- name: List the cluster's users on each broker
  ansible.builtin.command:
    argv: [headrace, user, list, --format=json]
  loop: "{{ groups[headrace_monitoring_group] }}"
  delegate_to: "{{ item }}"
  register: __headrace_monitoring_users
  changed_when: false
  failed_when: false
  check_mode: false
  ignore_unreachable: true
  any_errors_fatal: false

- name: Fail if no broker responds
  ansible.builtin.fail:
    msg: >-
      cannot create the Prometheus user, because `headrace user list` failed on every broker host;
      run site.yml first
  when: not __headrace_monitoring_responses and not ansible_check_mode

- name: Fail if a generated password would replace an existing one
  ansible.builtin.fail:
    msg: >-
      The user {{ headrace_monitoring_username }} already has a password, but
      {{ __headrace_monitoring_file }} does not exist. Get it from the control node that set up
      monitoring, or write a new password to it.
  when:
    - __headrace_monitoring_generates
    - __headrace_monitoring_responses | length > 0
    - headrace_monitoring_username in __headrace_monitoring_responses[0].stdout | from_json
