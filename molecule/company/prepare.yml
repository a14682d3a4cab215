---
- name: Request certificates
  ansible.builtin.import_playbook: ../../ansible/request-certificates.yml

- name: Act as the company's PKI
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    project: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
  tasks:
    - name: Sign the requests with openssl
      ansible.builtin.command:
        argv:
          - "{{ ansible_playbook_python }}"
          - "{{ project }}/tests/support/inputs/companypki.py"
          - "{{ project }}/build/company-pki"
          - "{{ project }}/inventories/molecule/private/certificates"
      changed_when: true
