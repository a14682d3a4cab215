---
- name: Import connect.yml
  ansible.builtin.import_playbook: ../ansible/connect.yml
