---
# Installs __headrace_storage_package if __headrace_storage_program is missing.

- name: Check for {{ __headrace_storage_program }}
  ansible.builtin.command:
    cmd: which {{ __headrace_storage_program }}
  register: __headrace_storage_which
  changed_when: false
  failed_when: false
  check_mode: false

- name: Update the apt cache
  ansible.builtin.apt:
    update_cache: true
    lock_timeout: 300
  when:
    - not ansible_check_mode
    - __headrace_storage_which.rc != 0
    - ansible_facts['pkg_mgr'] | default('') == 'apt'

- name: Install {{ __headrace_storage_package }}
  ansible.builtin.package:
    name: "{{ __headrace_storage_package }}"
    state: present
  when: not ansible_check_mode and __headrace_storage_which.rc != 0
