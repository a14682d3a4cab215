---
headrace_ports_group: headrace
headrace_ports_config_file: "{{ headrace_configure_file | default('/etc/headrace/headrace.yaml') }}"
