---
- name: Perform a rolling restart
  ansible.builtin.import_playbook: ../../ansible/roll-restart.yml
