---
- name: Install the certificates that waited for a restart
  ansible.builtin.include_tasks: main.yml
  when: __headrace_tls_plan.postponed | default('') != ''

- name: Stop trusting the keys that no node uses
  ansible.builtin.include_tasks: main.yml
  vars:
    __headrace_tls_prune: true

- name: Fail if a certificate could not be installed
  ansible.builtin.fail:
    msg: "{{ __headrace_tls_plan.warnings }}"
  when: __headrace_tls_plan.postponed != ''
  run_once: true
