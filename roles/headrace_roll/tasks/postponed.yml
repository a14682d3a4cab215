---
- name: Fail if no node can be restarted
  ansible.builtin.fail:
    msg: "No node was restarted, because {{ __headrace_roll_postponed }}"
  when: __headrace_roll_postponed | default('') != ''
  run_once: true
