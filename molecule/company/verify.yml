---
- name: Operate the cluster under load
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    project: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
  tasks:
    - name: Run the tests
      ansible.builtin.command:
        argv: ["{{ ansible_playbook_python }}", -m, pytest, --exitfirst, tests/infra/company/test_company.py]
        chdir: "{{ project }}"
      changed_when: false
