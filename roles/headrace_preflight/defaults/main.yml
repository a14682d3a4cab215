---
headrace_preflight_group: headrace
headrace_preflight_package_file: "{{ headrace_package_file | default('', true) }}"
headrace_preflight_package_repository: "{{ headrace_package_repository | default('', true) }}"
headrace_preflight_data_directory: >-
  {{ headrace_data_directory
     | default('/var/lib/headrace/data'
               if headrace_data_mount | default('', true)
                  in ['', '/var/lib/headrace', '/var/lib/headrace/data']
               else headrace_data_mount ~ '/headrace') }}
headrace_preflight_mount: "{{ headrace_data_mount | default('') }}"
headrace_preflight_device: >-
  {{ headrace_data_device | default(headrace_data_devices | default([]) | join(' '), true) }}
headrace_preflight_ports: >-
  {{ ([headrace_kafka_port | default(9092)]
      if headrace_open_ports | default(false) | bool or not headrace_security | default(false) | bool
      else [])
     + ([headrace_secure_port | default(9093)] if headrace_security | default(false) | bool else [])
     + [headrace_rpc_port | default(33145), headrace_admin_port | default(9644)] }}
headrace_preflight_check_firewall: true
headrace_preflight_min_memory_mib: 1024
headrace_preflight_min_free_bytes: 2147483648
headrace_preflight_max_clock_skew_seconds: 10
headrace_preflight_address_is_local: true
headrace_preflight_listeners: "{{ headrace_listeners | default([], true) }}"
headrace_preflight_replication_address: "{{ headrace_replication_address | default('', true) }}"
