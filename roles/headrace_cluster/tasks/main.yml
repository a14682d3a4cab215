---
- name: Check whether Headrace is installed
  ansible.builtin.stat:
    path: /usr/bin/headrace
  register: __headrace_cluster_program

- name: Apply cluster configuration and topics
  ansible.builtin.import_tasks: apply.yml
  run_once: true
  when: __headrace_cluster_program.stat.exists and __headrace_bootstrap_preview | default({}) is not changed
