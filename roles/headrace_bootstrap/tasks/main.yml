---
- name: Get the service state
  ansible.builtin.command: # noqa: command-instead-of-module - read-only query
    cmd: systemctl show --property=LoadState,ActiveState,UnitFileState headrace.service
  register: __headrace_bootstrap_unit
  changed_when: false
  check_mode: false

- name: Report a broker that only the real run starts (check mode)
  ansible.builtin.debug:
    msg: start the broker; until it runs, this host cannot preview users, ACLs and topics
  register: __headrace_bootstrap_preview
  changed_when: true
  when: ansible_check_mode and 'ActiveState=active' not in __headrace_bootstrap_unit.stdout_lines

- name: Reset the start limit of a failed broker
  ansible.builtin.command: # noqa: command-instead-of-module
    cmd: systemctl reset-failed headrace.service
  changed_when: true
  when: "'ActiveState=failed' in __headrace_bootstrap_unit.stdout_lines"

- name: Start the brokers
  when: "'LoadState=not-found' not in __headrace_bootstrap_unit.stdout_lines"
  vars:
    __headrace_bootstrap_started: >-
      {{ ['ActiveState=active', 'UnitFileState=enabled'] is subset(__headrace_bootstrap_unit.stdout_lines) }}
  block:
    - name: Start the seed nodes
      # Do not block: a seed becomes ready only after it has reached the other seeds.
      ansible.builtin.systemd_service:
        name: headrace.service
        enabled: true
        state: started
        no_block: true
      when: inventory_hostname in headrace_seeds and not __headrace_bootstrap_started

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
      when: inventory_hostname not in headrace_seeds and not __headrace_bootstrap_started

    - name: Wait for the other nodes to be ready
      ansible.builtin.include_tasks: ready.yml
      when:
        - inventory_hostname not in headrace_seeds
        - not ansible_check_mode

- name: Get the cluster ID
  ansible.builtin.uri:
    url: "{{ headrace_bootstrap_admin_url }}/v1/cluster/uuid"
    unix_socket: "{{ headrace_bootstrap_admin_socket }}"
    use_proxy: false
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
