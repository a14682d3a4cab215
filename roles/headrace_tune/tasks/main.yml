---
- name: Check whether Headrace is installed
  ansible.builtin.stat:
    path: /usr/bin/headrace
  register: __headrace_tune_program

- name: Tune the host
  ansible.builtin.include_tasks: tune.yml
  when: __headrace_tune_program.stat.exists
