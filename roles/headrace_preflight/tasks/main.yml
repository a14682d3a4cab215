---
- name: Inspect the host
  ansible.builtin.command:
    argv:
      - "{{ ansible_facts['python']['executable'] }}"
      - "-"
      - >-
        {{ {'address': headrace_advertised_address,
            'listen_address': headrace_configure_listen_address | default(headrace_advertised_address),
            'ports': headrace_preflight_ports | map('int') + __headrace_preflight_http_ports,
            'listeners': headrace_preflight_listeners,
            'replication_address': headrace_preflight_replication_address,
            'rpc_port': headrace_rpc_port | default(33145) | int,
            'security': headrace_security | default(false) | bool,
            'check_firewall': headrace_preflight_check_firewall | bool,
            'data_directory': headrace_preflight_data_directory,
            'sent_at': now().timestamp()} | to_json }}
    stdin: "{{ lookup('ansible.builtin.file', 'probe.py') }}"
  register: __headrace_preflight_probe
  changed_when: false
  check_mode: false

- name: Warn about optional ports that firewalld blocks
  ansible.builtin.debug:
    msg: >-
      WARNING: firewalld blocks the schema registry, HTTP proxy or console on port
      {{ __headrace_preflight_host.blocked | select('in', __headrace_preflight_http_ports) | join(', ') }}
  when: __headrace_preflight_host.blocked | intersect(__headrace_preflight_http_ports) | length > 0

- name: Warn about a full data disk
  ansible.builtin.debug:
    msg: >-
      WARNING: only {{ __headrace_preflight_host.free_bytes }} bytes are free for
      {{ headrace_preflight_data_directory }}; grow the disk or lower retention
  when:
    - __headrace_preflight_host.has_data
    - __headrace_preflight_host.free_bytes < headrace_preflight_min_free_bytes | int

- name: Warn about listeners that admit anonymous clients
  ansible.builtin.debug:
    msg: >-
      WARNING: clients of {{ item.name }} need not authenticate, and are superusers unless
      headrace_open_ports is false
  loop: "{{ headrace_preflight_listeners }}"
  when:
    - headrace_security | default(false) | bool and headrace_open_ports | default(true) | bool
    - "'SASL' not in item.security_protocol | default('SASL') | upper"
    - item.client_certificates | default('') != 'required'

- name: Warn about automatic reboots
  ansible.builtin.debug:
    msg: >-
      WARNING: unattended-upgrades may reboot several nodes at once; set
      Unattended-Upgrade::Automatic-Reboot to false in /etc/apt/apt.conf.d, and use roll-patch.yml
  when: __headrace_preflight_host.reboots_automatically

- name: Warn about racks that the cluster depends on
  ansible.builtin.debug:
    msg: "WARNING: {{ __headrace_preflight_rack_warning | trim }}"
  when:
    - inventory_hostname == ansible_play_batch[0]
    - __headrace_preflight_rack_warning | trim | length > 0

- name: Verify host requirements
  ansible.builtin.assert:
    that: __headrace_preflight_checks | rejectattr('ok') | length == 0
    fail_msg: "{{ __headrace_preflight_checks | rejectattr('ok') | map(attribute='message') }}"
    quiet: true

- name: Measure the data disk
  ansible.builtin.import_role:
    name: headrace_tune
    tasks_from: measure
  vars:
    headrace_tune_data_directory: "{{ headrace_preflight_data_directory }}"
