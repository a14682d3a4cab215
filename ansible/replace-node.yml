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
  hosts: headrace_new:&headrace
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Reassign the lost node's replicas to its replacement
      ansible.builtin.command:
        argv: >-
          {{ ['headrace', 'cluster', 'replace', headrace_replaced, headrace_advertised_address,
              '--no-wait'] }}
      changed_when: true
      run_once: true
      when: headrace_replaced is defined

    - name: Wait until the cluster is healthy (see `headrace cluster reassignments --watch`)
      ansible.builtin.command:
        argv: [headrace, cluster, health, --format=json]
      register: __headrace_replace_health
      until: __headrace_replace_health.rc == 0
      retries: "{{ (headrace_replace_timeout_seconds | default(86400) | int / 5) | int }}"
      delay: 5
      changed_when: false
      run_once: true
