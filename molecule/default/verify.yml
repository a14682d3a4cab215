---
- name: Run the smoke test
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    project: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
  tasks:
    - name: Run the testinfra checks on every host
      ansible.builtin.command:
        argv:
          - "{{ ansible_playbook_python }}"
          - -m
          - pytest
          - tests/infra/host
          - --hosts=ansible://headrace
          - --ansible-inventory=inventories/molecule/hosts.yml
          - --sudo
        chdir: "{{ project }}"
      environment:
        PYTHONPATH: "{{ project }}/pulumi"
        ANSIBLE_CONFIG: "{{ project }}/ansible/ansible.cfg"
      changed_when: false
