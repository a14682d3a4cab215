---
- name: Import roll-patch.yml
  ansible.builtin.import_playbook: ../ansible/roll-patch.yml
