---
# Replaces a permanently lost node without downtime. Its replicas are rebuilt from the remaining
# nodes. If the empty replacement host has the same address:
#
#   ansible-playbook ansible/replace-node.yml -i inventories/production --limit stream-b1
#
# If it has a new address, swap the hosts in the inventory and pass the lost node's address:
#
#   … --limit stream-b2 -e headrace_replaced=10.0.0.12

- name: Add the replacement host to the cluster
  ansible.builtin.import_playbook: add-nodes.yml

- name: Remove the lost node
  # After an interruption, the replacement is no longer new.
  hosts: headrace
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Require a replacement
      ansible.builtin.assert:
        that: groups.headrace_new is defined or ansible_play_hosts_all | length == 1
        fail_msg: no new host has joined; to resume, select the replacement with --limit
        quiet: true
      run_once: true
      when: headrace_replaced is defined

    - name: List the cluster's nodes
      ansible.builtin.command:
        argv: [headrace, cluster, info, --format=json]
      register: __headrace_replace_info
      changed_when: false
      run_once: true
      when: headrace_replaced is defined and not ansible_check_mode

    - name: Reassign the lost node's replicas to its replacement
      ansible.builtin.command:
        argv: >-
          {{ ['headrace', 'cluster', 'replace', '--no-wait', headrace_replaced,
              hostvars[groups.headrace_new[0] | default(inventory_hostname)].headrace_advertised_address] }}
      changed_when: true
      run_once: true
      vars:
        __headrace_replace_nodes: "{{ (__headrace_replace_info.stdout | from_json).nodes }}"
      when:
        - headrace_replaced is defined and not ansible_check_mode
        # On a rerun the lost node may already be gone. The command rejects a wrong or a running node.
        - >-
          groups.headrace_new is defined
          or __headrace_replace_nodes | rejectattr('is_alive') | length > 0
          or headrace_replaced | string in
             __headrace_replace_nodes | map(attribute='node_id') | map('string')
             + __headrace_replace_nodes | map(attribute='internal_rpc_address')
             + __headrace_replace_nodes | map(attribute='kafka') | flatten | map(attribute='address')

    - name: Wait until the cluster is healthy (see `headrace cluster reassignments --watch`)
      ansible.builtin.command:
        argv: [headrace, cluster, health, --format=json]
      register: __headrace_replace_health
      until: __headrace_replace_health.rc == 0
      retries: "{{ (headrace_replace_timeout_seconds | default(86400) | int / 5) | int }}"
      delay: 5
      changed_when: false
      run_once: true
      when: not ansible_check_mode
