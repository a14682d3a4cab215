---
- name: Check whether the monitoring packages are installed
  ansible.builtin.command: # noqa: command-instead-of-module
    argv: "{{ ['dpkg-query', '--show'] + __headrace_monitoring_packages }}"
  register: __headrace_monitoring_installed
  changed_when: ansible_check_mode and __headrace_monitoring_installed.rc != 0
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
  # In check mode, a fresh host may have no package lists.
  when: not ansible_check_mode
  block:
    - name: Install the packages from the host's repositories
      ansible.builtin.package:
        name: "{{ __headrace_monitoring_packages }}"
        state: present
  rescue:
    - name: Report the missing packages
      ansible.builtin.fail:
        msg: >-
          cannot install {{ __headrace_monitoring_packages | join(', ') }}:
          {{ ansible_failed_result.msg | default('') }}. Use Debian or Ubuntu for the monitoring
          host. For node_exporter, enable EPEL on RHEL, or set headrace_monitoring_node_exporter to
          false (Amazon Linux has no EPEL)
