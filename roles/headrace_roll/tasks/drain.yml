---
- name: List the cluster's nodes
  ansible.builtin.uri:
    url: "{{ headrace_roll_admin_url }}/v1/brokers"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    timeout: 10
  register: __headrace_roll_brokers

- name: Look up the node ID
  ansible.builtin.set_fact:
    __headrace_roll_node_url: >-
      {{ headrace_roll_admin_url }}/v1/brokers/{{ __headrace_roll_ids[inventory_hostname] }}

- name: Wait until the node is safe to restart
  ansible.builtin.uri:
    url: "{{ __headrace_roll_node_url }}/restart_probe?limit=100000"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    timeout: 30
  register: __headrace_roll_probe
  until: __headrace_roll_at_risk | length == 0 or __headrace_roll_is_indispensable
  retries: "{{ (headrace_roll_health_timeout_seconds | int / 2) | int }}"
  delay: 2
  failed_when: false

- name: Fail if the cluster is too small for a rolling restart
  ansible.builtin.fail:
    msg: >-
      a cluster with fewer than three nodes is unavailable while this node restarts. To accept the
      downtime, run "systemctl stop headrace" on {{ inventory_hostname }}, then run site.yml
  when: __headrace_roll_is_indispensable

- name: Fail if the restart would make partitions unavailable
  ansible.builtin.assert:
    that:
      - __headrace_roll_probe.status == 200
      - __headrace_roll_at_risk | length == 0
    fail_msg: >-
      stopping this node would make {{ __headrace_roll_at_risk | length }} partitions unavailable:
      {{ __headrace_roll_at_risk[:20] | join(', ') }}. Increase their replication factor, or list
      the topics in headrace_roll_accept_unavailable_topics.
      {{ __headrace_roll_probe.msg | default('') }}
    quiet: true

- name: Record that the node is entering maintenance mode
  ansible.builtin.set_fact:
    __headrace_roll_step: "in maintenance mode"

- name: Create the restart marker file
  ansible.builtin.copy:
    content: "{{ inventory_hostname }}\n"
    dest: "{{ headrace_roll_mark }}"
    owner: root
    group: root
    mode: "0644"

- name: Run your own tasks before the restart
  ansible.builtin.include_tasks: "{{ __headrace_roll_hook_file }}"
  vars:
    __headrace_roll_hook: "{{ headrace_roll_before_tasks }}"
  when: headrace_roll_before_tasks != ''

- name: Enter maintenance mode under the restart permit
  ansible.builtin.uri:
    url: "{{ headrace_roll_admin_url }}/v1/restart_permit"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    method: PUT
    body_format: json
    body:
      holder: "{{ __headrace_roll_holder }}"
      node_id: "{{ __headrace_roll_node_url | regex_replace('^.*/', '') | int }}"
      seconds: "{{ __headrace_roll_permit_seconds | int }}"
      accepted_topics: "{{ headrace_roll_accept_unavailable_topics }}"
  register: __headrace_roll_node_permit
  until: __headrace_roll_node_permit.status == 200
  retries: "{{ (headrace_roll_health_timeout_seconds | int / 2) | int }}"
  delay: 2
  changed_when: true
  when: __headrace_roll_holder | default('') | length > 0

- name: Enter maintenance mode on a cluster without restart permits
  ansible.builtin.uri:
    url: "{{ __headrace_roll_node_url }}/maintenance"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    method: PUT
    status_code: [200, 204]
  changed_when: true
  when: __headrace_roll_holder | default('') | length == 0

- name: Wait until partition leadership is drained
  ansible.builtin.uri:
    url: "{{ __headrace_roll_node_url }}/restart_probe"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    timeout: 30
  register: __headrace_roll_drained
  until: >-
    __headrace_roll_drained.status == 200
    and __headrace_roll_drained.json.leaders | int <= __headrace_roll_accepted_count | int
  retries: "{{ (headrace_roll_drain_timeout_seconds | int / 2) | int }}"
  delay: 2
