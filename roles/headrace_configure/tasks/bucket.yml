---
- name: Verify that headrace_storage_credentials is text
  # The broker would read a mapping, written as JSON, as a Google key.
  ansible.builtin.assert:
    that: headrace_storage_credentials | default('', true) is string
    fail_msg: headrace_storage_credentials must be the text of a file, such as NAME=value lines
    quiet: true

- name: Write the storage credentials
  # The broker rereads the file, so this needs no restart.
  ansible.builtin.copy:
    content: "{{ headrace_storage_credentials }}"
    dest: "{{ __headrace_configure_credentials_file }}"
    owner: root
    group: headrace
    mode: "0640"
  register: __headrace_configure_credentials
  diff: false
  no_log: true
  when: headrace_storage_credentials | default('', true) | length > 0

- name: Delete the storage credentials if the variable is empty
  # Without the variable, the file may belong to another tool.
  ansible.builtin.file:
    path: "{{ __headrace_configure_credentials_file }}"
    state: absent
  when: headrace_storage_credentials is defined and not headrace_storage_credentials
