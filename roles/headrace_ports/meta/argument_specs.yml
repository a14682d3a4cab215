---
argument_specs:
  main:
    short_description: Detects whether an existing cluster has ports without authentication
    description:
      - Sets headrace_ports_open, the default of headrace_open_ports. It is false for a new cluster.
    options:
      headrace_ports_group:
        type: str
        default: headrace
        description: Inventory group that contains all brokers.
      headrace_ports_config_file:
        type: path
        default: "{{ headrace_configure_file | default('/etc/headrace/headrace.yaml') }}"
        description: Path of the active configuration file.
