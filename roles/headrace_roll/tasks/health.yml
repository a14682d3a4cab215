---
- name: Wait for cluster health
  ansible.builtin.import_tasks: wait.yml

- name: Fail if the cluster is unhealthy
  ansible.builtin.assert:
    that: __headrace_roll_is_healthy | bool
    fail_msg: "{{ __headrace_roll_health_text }}"
    quiet: true

- name: Verify that the cluster stays healthy
  ansible.builtin.uri:
    url: "{{ headrace_roll_admin_url }}/v1/cluster/health_overview"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    timeout: 10
  register: __headrace_roll_sample
  loop: "{{ range(headrace_roll_samples | int) | list }}"
  loop_control:
    pause: "{{ headrace_roll_settle_seconds }}"
  # Retry while leadership moves back: a new leader needs a moment to hear from its followers.
  until: >-
    __headrace_roll_sample.status == 200
    and __headrace_roll_sample.json.is_healthy | default(false) | bool
  retries: 5
  delay: 1
  check_mode: false
