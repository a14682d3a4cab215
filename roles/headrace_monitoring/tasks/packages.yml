---
- name: Check whether the monitoring packages are installed
  ansible.builtin.command: # noqa: command-instead-of-module
    argv: "{{ ['dpkg-query', '--show'] + __headrace_monitoring_packages }}"
  register: __headrace_monitoring_installed
  changed_when: false
  failed_when: false
  check_mode: false

- name: Update the apt cache
  ansible.builtin.apt:
    update_cache: true
    lock_timeout: 300
  when:
    - not ansible_check_mode
    - __headrace_monitoring_installed.rc != 0
    - ansible_facts['pkg_mgr'] == 'apt'

- name: Install the monitoring packages
  ansible.builtin.package:
    name: "{{ __headrace_monitoring_packages }}"
    state: present
