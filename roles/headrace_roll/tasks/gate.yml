---
- name: Wait for cluster health
  ansible.builtin.import_tasks: wait.yml
  when: __headrace_roll_lost_hosts | length == 0

- name: Decide whether nodes can be restarted, and find the controller leader
  ansible.builtin.set_fact:
    __headrace_roll_postponed: >-
      {{ 'these hosts are unreachable or have failed: ' ~ __headrace_roll_lost_hosts | join(', ')
         if __headrace_roll_lost_hosts else '' if __headrace_roll_is_healthy | bool
         else __headrace_roll_health_text }}
    __headrace_roll_last: >-
      {{ __headrace_roll_ids | dict2items
         | selectattr('value', 'eq', __headrace_roll_health.json.controller_id | default(none))
         | map(attribute='key') }}

- name: Fail unless the restarts can wait
  ansible.builtin.import_tasks: postponed.yml
  when: not headrace_roll_optional | bool

- name: Acquire the restart permit
  ansible.builtin.import_tasks: permit.yml
  when: __headrace_roll_postponed == '' and not ansible_check_mode
