---
- name: Start a worker that is not serving
  ansible.builtin.import_tasks: activate.yml
  when: "'unhealthy' in __headrace_connect_state.stdout | default('')"
