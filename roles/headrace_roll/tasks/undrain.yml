---
- name: Wait until the broker is ready
  ansible.builtin.uri:
    url: "{{ headrace_roll_admin_url }}/v1/status/ready"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    timeout: 10
  register: __headrace_roll_ready
  until: __headrace_roll_ready.status == 200
  retries: "{{ (headrace_roll_ready_timeout_seconds | int / 2) | int }}"
  delay: 2

- name: Wait until the node's replicas are in sync
  ansible.builtin.uri:
    url: "{{ __headrace_roll_node_url }}/restart_probe"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    timeout: 30
  register: __headrace_roll_caught_up
  until: >-
    __headrace_roll_caught_up.status == 200
    and __headrace_roll_caught_up.json.in_sync_percent | float >= 100
  retries: "{{ (headrace_roll_health_timeout_seconds | int / 2) | int }}"
  delay: 2

- name: Exit maintenance mode
  ansible.builtin.uri:
    url: "{{ __headrace_roll_node_url }}/maintenance"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    method: DELETE
    status_code: [200, 204]
  changed_when: true

- name: Record that the node is back in service
  ansible.builtin.set_fact:
    __headrace_roll_step: in service

- name: Run your own tasks after the restart
  ansible.builtin.include_tasks: "{{ __headrace_roll_hook_file }}"
  vars:
    __headrace_roll_hook: "{{ headrace_roll_after_tasks }}"
  when: headrace_roll_after_tasks != ''

- name: Remove the restart marker file
  ansible.builtin.file:
    path: "{{ headrace_roll_mark }}"
    state: absent

- name: Check cluster health after the restart
  ansible.builtin.include_tasks: health.yml
