---
# Populates the headrace_roll_order group. An interrupted node goes first, because only one node can
# be in maintenance mode at a time, followed by a canary that has not passed. The controller leader,
# if known, goes last.

- name: Check for the marker file of an interrupted restart
  ansible.builtin.stat:
    path: "{{ headrace_roll_mark }}"
  register: __headrace_roll_marker
  check_mode: false

- name: Add the hosts to the restart group in order
  ansible.builtin.add_host:
    name: "{{ item }}"
    groups: [headrace_roll_order]
  loop: >-
    {{ (__headrace_roll_first + __headrace_roll_canaries
        + ansible_play_hosts | reject('in', __headrace_roll_last | default([]))
        + ansible_play_hosts) | unique(case_sensitive=true) }}
  run_once: true
  changed_when: false
  vars:
    __headrace_roll_first: >-
      {{ ansible_play_hosts
         | zip(ansible_play_hosts
               | map('extract', hostvars, ['__headrace_roll_marker', 'stat', 'exists']))
         | selectattr(1) | map(attribute=0) | list }}
    __headrace_roll_canaries: >-
      {{ ansible_play_hosts | map('extract', hostvars)
         | selectattr('__headrace_roll_owed_seconds', 'defined')
         | selectattr('__headrace_roll_owed_seconds') | map(attribute='inventory_hostname') }}
