---
- name: Wait until the broker is ready
  # One that was already running need only have joined: with a full disk, it is not ready until this
  # run has lowered retention.
  ansible.builtin.uri:
    url: >-
      {{ headrace_bootstrap_admin_url }}/v1/{{
      'cluster/uuid' if __headrace_bootstrap_started else 'status/ready' }}
    unix_socket: "{{ headrace_bootstrap_admin_socket }}"
    use_proxy: false
    timeout: 10
  register: __headrace_bootstrap_ready
  until: __headrace_bootstrap_ready.status == 200
  retries: "{{ (headrace_bootstrap_timeout_seconds | int / 2) | int }}"
  delay: 2
  failed_when: false

- name: Read the broker log
  ansible.builtin.command:
    cmd: journalctl --unit=headrace.service --lines=20 --no-pager --output=cat
  register: __headrace_bootstrap_log
  changed_when: false
  when: __headrace_bootstrap_ready.status != 200

- name: Fail if the broker is not ready
  ansible.builtin.assert:
    that: __headrace_bootstrap_ready.status == 200
    fail_msg: >-
      the broker is not ready after {{ headrace_bootstrap_timeout_seconds }} s
      (headrace_bootstrap_timeout_seconds); last log lines:
      {{ __headrace_bootstrap_log.stdout | default('') }}
    quiet: true
