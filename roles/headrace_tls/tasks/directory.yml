---
- name: Create the TLS directory
  ansible.builtin.file:
    path: "{{ headrace_tls_directory }}"
    state: directory
    owner: root
    group: headrace
    mode: "0750"
