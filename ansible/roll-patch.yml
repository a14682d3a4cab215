---
# Updates the operating system, one host at a time: drains it, installs all updates except Headrace,
# reboots if they need it, and waits until the cluster is healthy.

- name: Restart each node, with OS updates
  ansible.builtin.import_playbook: roll-restart.yml
  vars:
    headrace_roll_patch: true
