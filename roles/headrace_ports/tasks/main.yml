---
- name: Read the configuration of every broker
  # Includes hosts outside --limit, so that a new node follows the cluster that it joins.
  ansible.builtin.shell:
    cmd: test ! -e {{ headrace_ports_config_file | quote }} || cat {{ headrace_ports_config_file | quote }}
  loop: "{{ groups[headrace_ports_group] }}"
  delegate_to: "{{ item }}"
  register: __headrace_ports_files
  changed_when: false
  check_mode: false
  ignore_unreachable: true
  # With run_once or any_errors_fatal, even an ignored unreachable host would end the play.
  any_errors_fatal: false
  when:
    - inventory_hostname == ansible_play_batch | first
    - item in ansible_play_hosts or item not in ansible_play_hosts_all

- name: Fail if unreachable hosts may hold an existing cluster
  ansible.builtin.assert:
    that: __headrace_ports_states.split() | unique | sort not in [['unreachable'], ['new', 'unreachable']]
    fail_msg: >-
      cannot determine whether this cluster is new, because some hosts are unreachable:
      set headrace_open_ports to true or false
    quiet: true
  run_once: true

- name: Keep ports open only if the existing cluster has them
  # One stale host must never reopen a closed cluster.
  ansible.builtin.set_fact:
    headrace_ports_open: "{{ 'open' in __headrace_ports_states and 'closed' not in __headrace_ports_states }}"
  run_once: true
