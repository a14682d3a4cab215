---
# Sets __headrace_roll_active and __headrace_roll_reasons from the node's state, regardless of which
# tasks reported a change.

- name: Get the broker's state and start time
  ansible.builtin.command: # noqa: command-instead-of-module - read-only query
    cmd: >-
      systemctl show --timestamp=unix --property=ActiveState --property=ActiveEnterTimestamp
      headrace.service
  register: __headrace_roll_service
  changed_when: false
  check_mode: false

- name: Inspect the configuration, package and marker files
  ansible.builtin.stat:
    path: "{{ item }}"
    checksum_algorithm: sha256
  loop:
    - "{{ headrace_roll_config_file }}"
    - "{{ headrace_roll_staged_file }}"
    - "{{ headrace_roll_package_directory }}/installed"
    - "{{ headrace_roll_package_directory }}/wanted"
    - "{{ headrace_roll_mark }}"
  loop_control:
    label: "{{ item | basename }}"
  register: __headrace_roll_files
  check_mode: false

- name: Decide whether a restart is needed
  ansible.builtin.set_fact:
    __headrace_roll_active: "{{ __headrace_roll_facts.ActiveState == 'active' }}"
    __headrace_roll_package_differs: "{{ __headrace_roll_package_pending | bool }}"
    __headrace_roll_config_differs: "{{ __headrace_roll_config_is_stale | bool }}"
    __headrace_roll_reasons: >-
      {{ (['the package differs'] if __headrace_roll_package_pending | bool else [])
         + (['the configuration differs'] if __headrace_roll_config_is_stale | bool else [])
         + (['the configuration is newer than the process']
            if __headrace_roll_live.exists and __headrace_roll_live.mtime > __headrace_roll_started_at
            else [])
         + (['the package is newer than the process']
            if __headrace_roll_package.exists
               and __headrace_roll_package.mtime > __headrace_roll_started_at
            else [])
         + (['an earlier restart was interrupted'] if __headrace_roll_interrupted | bool else [])
         + (['restart requested'] if headrace_roll_force | bool else []) }}
