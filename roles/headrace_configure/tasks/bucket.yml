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

- name: Create the unit's drop-in directory
  ansible.builtin.file:
    path: "{{ __headrace_configure_bucket_drop_in | dirname }}"
    state: directory
    mode: "0755"
  when: __headrace_configure_bucket_directory != ''

- name: Give the broker access to the storage directory
  # headrace_roll restarts a broker that is older than this file.
  ansible.builtin.copy:
    content: |
      # Written by Ansible: edit the inventory, not this file.
      [Unit]
      RequiresMountsFor="{{ __headrace_configure_bucket_directory | replace('%', '%%') }}"
      [Service]
      ReadWritePaths="-{{ __headrace_configure_bucket_directory | replace('%', '%%') }}"
    dest: "{{ __headrace_configure_bucket_drop_in }}"
    mode: "0644"
  register: __headrace_configure_bucket_access
  when: __headrace_configure_bucket_directory != ''

- name: Remove the access to a former storage directory
  # Without a URL, the cluster keeps the location that it has.
  ansible.builtin.file:
    path: "{{ __headrace_configure_bucket_drop_in }}"
    state: absent
  register: __headrace_configure_former_access
  when: headrace_configure_storage_url != '' and __headrace_configure_bucket_directory == ''

- name: Reload systemd # noqa: no-handler
  ansible.builtin.systemd_service:
    daemon_reload: true
  when: __headrace_configure_bucket_access is changed or __headrace_configure_former_access is changed
