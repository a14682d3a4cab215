---
headrace_configure_file: /etc/headrace/headrace.yaml
headrace_configure_staged_file: /etc/headrace/staged.yaml
headrace_configure_data_directory: >-
  {{ headrace_data_directory
     | default('/var/lib/headrace/data'
               if headrace_data_mount | default('', true)
                  in ['', '/var/lib/headrace', '/var/lib/headrace/data']
               else headrace_data_mount ~ '/headrace') }}
headrace_configure_listen_address: "{{ headrace_advertised_address }}"
headrace_configure_admin_address: "{{ headrace_advertised_address }}"
headrace_configure_kafka_port: "{{ headrace_kafka_port | default(9092) }}"
headrace_configure_security: "{{ headrace_security | default(false) }}"
headrace_configure_open_ports: "{{ headrace_open_ports | default(headrace_ports_open | default(false)) }}"
headrace_configure_secure_port: "{{ headrace_secure_port | default(9093) }}"
headrace_configure_tls_directory: /etc/headrace/tls
headrace_configure_group: headrace
headrace_configure_rpc_port: "{{ headrace_rpc_port | default(33145) }}"
headrace_configure_admin_port: "{{ headrace_admin_port | default(9644) }}"
headrace_configure_registry_port: "{{ headrace_registry_port | default(8081) }}"
headrace_configure_proxy_port: "{{ headrace_proxy_port | default(8082) }}"
headrace_configure_console_port: "{{ headrace_console_port | default(8080) }}"
headrace_configure_properties: "{{ headrace_node_properties | default({}) }}"
headrace_configure_package_directory: /var/cache/headrace-install
headrace_configure_tuners: "{{ headrace_tuners | default({}) }}"
