---
- name: Wait until the cluster is healthy and all replicas are in sync
  ansible.builtin.uri:
    url: "{{ headrace_roll_admin_url }}/v1/cluster/health_overview"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    timeout: 10
  register: __headrace_roll_health
  until: __headrace_roll_is_healthy | bool
  retries: "{{ (headrace_roll_health_timeout_seconds | int / 2) | int }}"
  delay: 2
  failed_when: false
  check_mode: false
