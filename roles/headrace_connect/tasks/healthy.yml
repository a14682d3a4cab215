---
- name: Refuse an unknown reboot policy
  ansible.builtin.fail:
    msg: headrace_roll_reboot must be if_needed, always or never, not {{ __headrace_connect_reboot }}
  when: __headrace_connect_reboot not in ['if_needed', 'always', 'never']

- name: Check the worker's health
  ansible.builtin.shell:
    cmd: |
      test -d {{ __headrace_connect_active }} || exit 0
      echo installed
      HEADRACE_CONNECT_CONFIG={{ __headrace_connect_active }}/connect.yaml headrace connect workers
  register: __headrace_connect_health
  changed_when: false
  failed_when: false
  check_mode: false

- name: Refuse to stop a worker while one is unhealthy
  ansible.builtin.fail:
    msg: >-
      {{ __headrace_connect_health.stdout_lines | last }} {{ __headrace_connect_health.stderr }}; repair
      it with connect.yml, or exclude it with --limit
  when: __headrace_connect_health.rc != 0
