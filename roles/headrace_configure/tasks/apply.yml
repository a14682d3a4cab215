---
- name: Activate the staged configuration
  ansible.builtin.copy:
    src: "{{ headrace_configure_staged_file }}"
    dest: "{{ headrace_configure_file }}"
    remote_src: true
    owner: root
    group: headrace
    mode: "0640"
