---
- name: Check whether the node needs a restart
  ansible.builtin.include_tasks: check_restart.yml

- name: Report the reasons for the restart
  ansible.builtin.debug:
    msg: "restart of {{ inventory_hostname }}: {{ __headrace_roll_reasons | join(', ') }}"
  when:
    - __headrace_roll_active | bool
    - __headrace_roll_reasons | length > 0

- name: Restart this node
  ansible.builtin.include_tasks: node.yml
  when:
    - __headrace_roll_active | bool
    - __headrace_roll_reasons | length > 0
    - not ansible_check_mode

- name: Observe the first upgraded node as a canary
  ansible.builtin.include_tasks: bake.yml
  when:
    - __headrace_roll_active | bool
    - __headrace_roll_package_differs | bool
    - headrace_roll_bake_seconds | int > 0
    - inventory_hostname == groups['headrace_roll_order'] | first
    - not ansible_check_mode
