---
- name: Secure the running cluster
  ansible.builtin.import_playbook: ../../ansible/secure.yml

- name: Close the unauthenticated ports
  ansible.builtin.import_playbook: ../../ansible/site.yml
  vars:
    headrace_open_ports: false
