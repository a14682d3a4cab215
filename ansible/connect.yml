---
# Deploys Kafka Connect on the hosts in the headrace_connect group, and applies headrace_connectors.
# site.yml ends with this playbook. It never restarts a broker.

- name: Reach the Connect hosts
  # A pattern would warn about every inventory that has no such group.
  hosts: &workers "{{ groups['headrace_connect'] | default([]) }}"
  become: true
  gather_facts: false
  tags: [connect]
  roles:
    - role: headrace_ansible
      tags: [always]
  tasks:
    - name: Gather facts
      ansible.builtin.gather_facts:

- name: Install and configure the Connect workers
  hosts: *workers
  become: true
  gather_facts: false
  any_errors_fatal: true
  tags: [connect]
  roles:
    - role: headrace_connect

- name: Start new and unhealthy Connect workers one at a time
  hosts: *workers
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tags: [connect]
  tasks:
    - name: Start the worker if needed
      ansible.builtin.import_role:
        name: headrace_connect
        tasks_from: start

- name: Restart changed Connect workers one at a time
  hosts: *workers
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tags: [connect]
  tasks:
    - name: Restart the worker if needed
      ansible.builtin.import_role:
        name: headrace_connect
        tasks_from: restart

- name: Apply the connectors
  hosts: *workers
  become: true
  gather_facts: false
  any_errors_fatal: true
  tags: [connect]
  tasks:
    - name: Apply the connectors unless the workers are new (check mode)
      ansible.builtin.import_role:
        name: headrace_connect
        tasks_from: connectors
      when: __headrace_connect_state is not skipped
