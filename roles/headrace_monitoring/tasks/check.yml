---
# Prometheus, Alertmanager and Grafana have no command that checks their command line.

- name: Verify the retention
  ansible.builtin.assert:
    that: >-
      headrace_monitoring_retention | string
      is match('(0|(?=.)([0-9]+y)?([0-9]+w)?([0-9]+d)?([0-9]+h)?([0-9]+m)?([0-9]+s)?([0-9]+ms)?)$')
    fail_msg: >-
      headrace_monitoring_retention is {{ headrace_monitoring_retention }}; expected a duration such
      as 30d or 1y
    quiet: true

- name: Verify that Prometheus and Alertmanager can listen on their addresses
  ansible.builtin.include_tasks: listen.yml
  vars:
    __headrace_monitoring_address: "{{ headrace_monitoring_listen_address }}"
    __headrace_monitoring_ports: [9090, "{{ headrace_monitoring_alertmanager_port }}"]
    __headrace_monitoring_owner: prometheus
    __headrace_monitoring_advice: headrace_monitoring_listen_address and headrace_monitoring_alertmanager_port
