---
# Permanently removes nodes from the cluster without downtime: reassigns their replicas, then stops
# their brokers. Data directories are kept. Also works for unreachable hosts.
#
#   ansible-playbook ansible/decommission.yml -i inventories/production --limit stream-c2
#
# Afterward, remove the hosts from the inventory.

- name: Decommission nodes
  hosts: headrace
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  vars:
    __headrace_decommission_remaining: "{{ groups['headrace'] | difference(ansible_play_hosts_all) }}"
    __headrace_decommission_peer: "{{ __headrace_decommission_probe.results[-1].item }}"
    # From the latest `cluster info`.
    __headrace_decommission_nodes: >-
      {{ ((__headrace_decommission_info | default(__headrace_decommission_probe.results[-1])).stdout
          | from_json).nodes }}
    __headrace_decommission_is_member: >-
      {{ headrace_advertised_address in
         __headrace_decommission_nodes | map(attribute='internal_rpc_address')
         + __headrace_decommission_nodes | map(attribute='kafka') | flatten | map(attribute='address') }}
  roles:
    - role: headrace_ansible
      tags: [always]
  tasks:
    - name: Require --limit
      ansible.builtin.assert:
        that: __headrace_decommission_remaining | length > 0
        fail_msg: select the hosts to decommission with --limit
        quiet: true

    - name: Find a remaining broker that is up
      ansible.builtin.command:
        argv: [headrace, cluster, info, --format=json]
      register: __headrace_decommission_probe
      loop: "{{ __headrace_decommission_remaining | sort }}"
      loop_control:
        break_when:
          - __headrace_decommission_probe.rc | default(1) == 0
      delegate_to: "{{ item }}"
      changed_when: false
      failed_when: false
      check_mode: false
      ignore_unreachable: true
      any_errors_fatal: false

    - name: Start decommissioning the node
      ansible.builtin.command:
        argv: [headrace, cluster, decommission, "{{ headrace_advertised_address }}", --no-wait]
      delegate_to: "{{ __headrace_decommission_peer }}"
      changed_when: true
      # On a rerun the node may already be gone. If no broker is up, the command reports that.
      when: >-
        __headrace_decommission_probe.results[-1].rc | default(1) != 0
        or __headrace_decommission_is_member

    - name: Wait until the node is removed (see `headrace cluster reassignments --watch`)
      ansible.builtin.command:
        argv: [headrace, cluster, info, --format=json]
      delegate_to: "{{ __headrace_decommission_peer }}"
      register: __headrace_decommission_info
      until: __headrace_decommission_info.rc == 0 and not __headrace_decommission_is_member
      retries: "{{ (headrace_decommission_timeout_seconds | default(86400) | int / 5) | int }}"
      delay: 5
      changed_when: false
      when: not ansible_check_mode

    - name: Stop and disable the broker
      ansible.builtin.systemd_service:
        name: headrace.service
        state: stopped
        enabled: false
      ignore_unreachable: true
      any_errors_fatal: false
