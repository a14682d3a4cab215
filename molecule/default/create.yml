---
- name: Create
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    project: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
    package: "{{ lookup('ansible.builtin.env', 'HEADRACE_PACKAGE') }}"
  tasks:
    - name: Create the hosts and their inventory
      ansible.builtin.command:
        argv: >-
          {{ [ansible_playbook_python, '-m', 'headrace_infra.up', '--stack=molecule', '--machines-only']
             + (['--package=' ~ package] if package else []) + options | default([]) }}
        chdir: "{{ project }}"
      environment:
        PYTHONPATH: "{{ project }}/pulumi"
      changed_when: true
