---
argument_specs:
  main:
    short_description: Writes the configuration of a node beside the live one and lints it
    description:
      - The file takes effect at once where no broker runs, and with the roll where one does.
    options: &options
      headrace_seeds:
        type: list
        elements: str
        required: true
        description: Inventory names of the seeds, the same list in the same order for every node.
      headrace_rack:
        type: str
        required: true
        description: Rack or availability zone of the host.
      headrace_advertised_address:
        type: str
        required: true
        description: The address that clients and the other nodes use.
      headrace_configure_file:
        type: path
        default: /etc/headrace/headrace.yaml
        description: The file that the broker reads.
      headrace_configure_staged_file:
        type: path
        default: /etc/headrace/staged.yaml
        description: Where the wanted file waits until it has been linted and may take effect.
      headrace_configure_package_directory:
        type: path
        default: /var/cache/headrace-install
        description: Where headrace_install says which package is installed and which should run.
      headrace_configure_data_directory:
        type: path
        default: >-
          {{ headrace_data_directory
             | default('/var/lib/headrace/data'
                       if headrace_data_mount | default('', true)
                          in ['', '/var/lib/headrace', '/var/lib/headrace/data']
                       else headrace_data_mount ~ '/headrace') }}
        description: Where the broker keeps its data.
      headrace_configure_listen_address:
        type: str
        default: "{{ headrace_advertised_address }}"
        description: Where the Kafka and RPC ports listen.
      headrace_configure_admin_address:
        type: str
        default: "{{ headrace_advertised_address }}"
        description: Where the admin API listens.
      headrace_configure_kafka_port:
        type: int
        default: "{{ headrace_kafka_port | default(9092) }}"
        description: Port of the Kafka API.
      headrace_configure_security:
        type: bool
        default: "{{ headrace_security | default(false) }}"
        description: >-
          Whether there is a Kafka port with TLS and logins, and TLS between the nodes. Of a running
          cluster each run takes the nodes one step further, so that they go on talking.
      headrace_configure_open_ports:
        type: bool
        default: "{{ headrace_open_ports | default(headrace_ports_open | default(false)) }}"
        description: >-
          Of a secured node, whether the Kafka port without TLS and logins stays beside the other,
          and the admin API asks for no login. By default a new cluster is closed and an existing one
          keeps its ports.
      headrace_configure_secure_port:
        type: int
        default: "{{ headrace_secure_port | default(9093) }}"
        description: Port of the Kafka API with TLS and logins.
      headrace_configure_tls_directory:
        type: path
        default: /etc/headrace/tls
        description: Where the node's certificate and key are.
      headrace_configure_group:
        type: str
        default: headrace
        description: The cluster's inventory group.
      headrace_configure_rpc_port:
        type: int
        default: "{{ headrace_rpc_port | default(33145) }}"
        description: Port of the RPC between nodes, the same on all of them.
      headrace_configure_admin_port:
        type: int
        default: "{{ headrace_admin_port | default(9644) }}"
        description: Port of the admin API.
      headrace_configure_registry_port:
        type: int
        default: "{{ headrace_registry_port | default(8081) }}"
        description: >-
          Port of the schema registry; 0: none. A broker whose port another program has starts
          without it.
      headrace_configure_proxy_port:
        type: int
        default: "{{ headrace_proxy_port | default(8082) }}"
        description: >-
          Port of the HTTP proxy; 0: none. A broker whose port another program has starts without
          it.
      headrace_configure_console_port:
        type: int
        default: "{{ headrace_console_port | default(8080) }}"
        description: >-
          Port of the web console; 0: none. Without headrace_security only the host itself reaches it.
      headrace_configure_properties:
        type: dict
        default: "{{ headrace_node_properties | default({}) }}"
        description: More keys under `headrace:`; they win over the template's.
      headrace_configure_tuners:
        type: dict
        default: "{{ headrace_tuners | default({}) }}"
        description: Keys under `tuner:`, for example tune_network.
  apply:
    short_description: Puts the staged file in the live one's place
    options: *options
