---
# Enables TLS, authentication and ACLs on a running cluster without downtime. This takes three
# rolling restarts, so that peers always share a protocol. Set headrace_security to true first.

- name: Accept TLS between nodes and add the SASL_SSL listener
  ansible.builtin.import_playbook: site.yml

- name: Prefer TLS between nodes
  ansible.builtin.import_playbook: site.yml

- name: Require TLS between nodes
  ansible.builtin.import_playbook: site.yml
