---
- name: Check whether Headrace is installed
  ansible.builtin.stat:
    path: /usr/bin/headrace
  register: __headrace_bootstrap_program

- name: Start the brokers
  when: __headrace_bootstrap_program.stat.exists
  block:
    - name: Start the seed nodes
      # Do not block: a seed becomes ready only after it has reached the other seeds.
      ansible.builtin.systemd_service:
        name: headrace.service
        enabled: true
        state: started
        no_block: true
      when: inventory_hostname in headrace_seeds

    - name: Wait for the seeds to be ready
      ansible.builtin.include_tasks: ready.yml
      when:
        - inventory_hostname in headrace_seeds
        - not ansible_check_mode

    - name: Start the other nodes
      ansible.builtin.systemd_service:
        name: headrace.service
        enabled: true
        state: started
        no_block: true
      when: inventory_hostname not in headrace_seeds

    - name: Wait for the other nodes to be ready
      ansible.builtin.include_tasks: ready.yml
      when:
        - inventory_hostname not in headrace_seeds
        - not ansible_check_mode

- name: Get the cluster ID
  ansible.builtin.uri:
    url: "{{ headrace_bootstrap_admin_url }}/v1/cluster/uuid"
    unix_socket: "{{ headrace_bootstrap_admin_socket }}"
  register: __headrace_bootstrap_uuid
  when: not ansible_check_mode

- name: Verify that all nodes belong to the same cluster
  ansible.builtin.assert:
    that: __headrace_bootstrap_uuids | length == 1
    fail_msg: >-
      the hosts belong to {{ __headrace_bootstrap_uuids | length }} different clusters
      ({{ __headrace_bootstrap_uuids | join(', ') }}); check for a data directory left over from
      another cluster
    quiet: true
  when: not ansible_check_mode
  vars:
    __headrace_bootstrap_uuids: >-
      {{ ansible_play_hosts | map('extract', hostvars, '__headrace_bootstrap_uuid')
         | map(attribute='json.cluster_uuid') | unique | list }}
