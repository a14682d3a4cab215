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
        argv: [headrace, cluster, info]
      register: __headrace_decommission_probe
      loop: "{{ __headrace_decommission_remaining | sort }}"
      loop_control:
        break_when:
          - __headrace_decommission_probe.rc | default(1) == 0
      delegate_to: "{{ item }}"
      changed_when: false
      failed_when: false
      ignore_unreachable: true
      any_errors_fatal: false

    - name: Start decommissioning the node
      ansible.builtin.command:
        argv: [headrace, cluster, decommission, "{{ headrace_advertised_address }}", --no-wait]
      delegate_to: "{{ __headrace_decommission_peer }}"
      register: __headrace_decommission_result
      changed_when: true
      # On a rerun the node may already be gone. The error text depends on the broker version.
      failed_when: >-
        __headrace_decommission_result.rc != 0
        and __headrace_decommission_result.stderr is not search('is (no node|not a member) of this cluster')

    - name: Wait until the node is removed (see `headrace cluster reassignments --watch`)
      ansible.builtin.command:
        argv: [headrace, cluster, info, --format=json]
      delegate_to: "{{ __headrace_decommission_peer }}"
      register: __headrace_decommission_info
      until: >-
        __headrace_decommission_info.rc == 0 and headrace_advertised_address not in
        __headrace_decommission_nodes | map(attribute='internal_rpc_address')
        + __headrace_decommission_nodes | map(attribute='kafka') | flatten | map(attribute='address')
      vars:
        __headrace_decommission_nodes: "{{ (__headrace_decommission_info.stdout | from_json).nodes }}"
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
