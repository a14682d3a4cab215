---
- name: Fail if a file of your own tasks is missing
  ansible.builtin.fail:
    msg: "{{ __headrace_roll_hook_file }} does not exist"
  loop: "{{ [headrace_roll_before_tasks, headrace_roll_after_tasks] | select }}"
  loop_control:
    loop_var: __headrace_roll_hook
  when: __headrace_roll_hook_file is not file

- name: Start any broker left stopped by an interrupted run
  # A broker that cannot start fails this task when the timeout expires.
  ansible.builtin.shell: # noqa: command-instead-of-module
    cmd: |
      test -e {{ headrace_roll_mark | quote }} || exit 0
      systemctl is-active --quiet headrace.service && exit 0
      systemctl reset-failed headrace.service
      timeout {{ headrace_roll_ready_timeout_seconds }} systemctl start headrace.service
      echo started
  register: __headrace_roll_recovery
  changed_when: "'started' in __headrace_roll_recovery.stdout"

- name: List the cluster's nodes
  ansible.builtin.uri:
    url: "{{ headrace_roll_admin_url }}/v1/brokers"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    timeout: 10
  register: __headrace_roll_brokers
  check_mode: false

- name: Verify that cluster membership matches the inventory
  ansible.builtin.assert:
    that:
      - __headrace_roll_ids | length == __headrace_roll_expected | length
      - __headrace_roll_ids.values() | unique | length == __headrace_roll_actual | unique | length
    fail_msg: >-
      the cluster has {{ __headrace_roll_actual | sort | join(', ') }}, but inventory group
      {{ headrace_roll_group }} has {{ __headrace_roll_expected | sort | join(', ') }}
    quiet: true
  vars:
    __headrace_roll_actual: >-
      {{ __headrace_roll_brokers.json | map(attribute='internal_rpc_address') | list }}
    __headrace_roll_expected: >-
      {{ groups[headrace_roll_group] | map('extract', hostvars, 'headrace_advertised_address')
         | list }}

- name: Get the cluster ID
  ansible.builtin.uri:
    url: "{{ headrace_roll_admin_url }}/v1/cluster/uuid"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    timeout: 10
  register: __headrace_roll_uuid
  check_mode: false

- name: Verify that all nodes belong to the same cluster
  ansible.builtin.assert:
    that: __headrace_roll_uuids | length == 1
    fail_msg: the hosts belong to {{ __headrace_roll_uuids | length }} different clusters
    quiet: true
  vars:
    __headrace_roll_uuids: >-
      {{ ansible_play_hosts | map('extract', hostvars, '__headrace_roll_uuid')
         | map(attribute='json.cluster_uuid') | unique | list }}

- name: Check which nodes need a restart
  ansible.builtin.import_tasks: check_restart.yml
  when: headrace_roll_optional | bool

- name: Check cluster health and acquire the restart permit
  ansible.builtin.include_tasks:
    file: gate.yml
    apply:
      run_once: true
  when: >-
    not headrace_roll_optional | bool
    or ansible_play_hosts | map('extract', hostvars, '__headrace_roll_reasons') is any
    or ansible_play_hosts | map('extract', hostvars, '__headrace_roll_owed_seconds') is any

- name: Determine the restart order
  ansible.builtin.include_tasks: order.yml
