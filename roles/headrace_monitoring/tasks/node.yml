---
- name: Install node_exporter
  ansible.builtin.include_tasks: packages.yml
  vars:
    __headrace_monitoring_packages:
      - "{{ 'prometheus-node-exporter' if ansible_facts['os_family'] == 'Debian' else 'node-exporter' }}"
