---
- name: Create hosts with two networks
  ansible.builtin.import_playbook: ../default/create.yml
  vars:
    options: [--replication-network]
