---
- name: Import request-certificates.yml
  ansible.builtin.import_playbook: ../ansible/request-certificates.yml
