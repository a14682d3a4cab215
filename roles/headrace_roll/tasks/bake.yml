---
- name: Wait for the canary bake time
  ansible.builtin.wait_for:
    timeout: "{{ headrace_roll_bake_seconds | int }}"
  delegate_to: localhost
  become: false

- name: Read errors from the canary's log
  ansible.builtin.command:
    argv:
      - journalctl
      - --unit=headrace.service
      - --priority=err
      - --since=-{{ headrace_roll_bake_seconds | int }}s
      - --no-pager
      - --output=cat
      - --quiet
  register: __headrace_roll_errors
  changed_when: false

- name: Abort the upgrade if the canary logged errors
  ansible.builtin.assert:
    that: __headrace_roll_errors.stdout | length == 0
    fail_msg: >-
      {{ inventory_hostname }} logged errors after its upgrade:
      {{ __headrace_roll_errors.stdout_lines[:5] | join('; ') }}. The remaining nodes were not
      touched. Rerun the playbook to continue, or run it with the previous package to roll back
    quiet: true

- name: Check cluster health
  ansible.builtin.include_tasks: health.yml
