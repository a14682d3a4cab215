---
__headrace_configure_node:
  data_directory: "{{ headrace_configure_data_directory }}"
  rack: "{{ headrace_rack | string }}"
  seed_servers: "{{ __headrace_configure_seeds }}"
  empty_seed_starts_cluster: false
  rpc_server:
    address: "{{ headrace_replication_address | default(headrace_configure_listen_address, true) }}"
    port: "{{ headrace_configure_rpc_port | int }}"
  advertised_rpc_api:
    address: "{{ headrace_replication_address | default(headrace_advertised_address, true) }}"
    port: "{{ headrace_configure_rpc_port | int }}"
  kafka_api:
    - name: internal
      address: "{{ headrace_configure_listen_address }}"
      port: "{{ headrace_configure_kafka_port | int }}"
  advertised_kafka_api:
    - name: internal
      address: "{{ headrace_advertised_address }}"
      port: "{{ headrace_configure_kafka_port | int }}"
  admin:
    address: "{{ headrace_configure_admin_address }}"
    port: "{{ headrace_configure_admin_port | int }}"
  schema_registry: >-
    {{ {'address': headrace_configure_listen_address,
        'port': headrace_configure_registry_port | int}
       if headrace_configure_registry_port | int not in __headrace_configure_reserved_ports else none }}
  http_proxy: >-
    {{ {'address': headrace_configure_listen_address,
        'port': headrace_configure_proxy_port | int}
       if headrace_configure_proxy_port | int
          not in __headrace_configure_reserved_ports + [headrace_configure_registry_port | int] else none }}
  # Bind to localhost: without authentication, every console user has full access.
  console: >-
    {{ {'address': '127.0.0.1', 'port': headrace_configure_console_port | int}
       if headrace_configure_console_port | int
          not in __headrace_configure_reserved_ports + [headrace_configure_registry_port | int,
                                               headrace_configure_proxy_port | int] else none }}
  developer_mode: false
# Kafka, RPC and admin ports take precedence over the registry, proxy and console, so that
# inventories that predate those services keep working.
__headrace_configure_reserved_ports: >-
  {{ [0] + [headrace_configure_kafka_port, headrace_configure_secure_port,
            headrace_configure_rpc_port, headrace_configure_admin_port] | map('int') | list }}
# Overrides for a secured node.
__headrace_configure_secured:
  tls:
    certificate: "{{ headrace_configure_tls_directory }}/node.crt"
    key: "{{ headrace_configure_tls_directory }}/node.key"
    ca: "{{ headrace_configure_tls_directory }}/ca.crt"
  rpc_tls: "{{ __headrace_configure_rpc_tls | default('required') }}"
  kafka_api: >-
    {{ __headrace_configure_open
       + [{'name': 'secure', 'address': headrace_configure_listen_address,
           'port': headrace_configure_secure_port | int, 'security_protocol': 'SASL_SSL'}] }}
  advertised_kafka_api: >-
    {{ (__headrace_configure_node.advertised_kafka_api if __headrace_configure_open else [])
       + [{'name': 'secure', 'address': headrace_advertised_address,
           'port': headrace_configure_secure_port | int}] }}
  admin: >-
    {{ __headrace_configure_node.admin
       | combine({} if __headrace_configure_open else {'tls': true, 'login': true}) }}
  schema_registry: >-
    {{ __headrace_configure_node.schema_registry
       and __headrace_configure_node.schema_registry
           | combine({} if __headrace_configure_open else {'tls': true, 'login': true}) }}
  http_proxy: >-
    {{ __headrace_configure_node.http_proxy
       and __headrace_configure_node.http_proxy
           | combine({} if __headrace_configure_open else {'tls': true, 'login': true}) }}
  console: >-
    {{ __headrace_configure_node.console
       and __headrace_configure_node.console
           | combine({'address': headrace_configure_listen_address, 'tls': true, 'login': true}) }}
__headrace_configure_open: >-
  {{ __headrace_configure_node.kafka_api if headrace_configure_open_ports | bool else [] }}
# Migration order of rpc_tls. Adjacent modes are compatible.
__headrace_configure_steps: ["off", accepted, preferred, required]
__headrace_configure_seeds: >-
  [{% for seed in headrace_seeds %}
  {"host": {{ hostvars[seed].headrace_replication_address
              | default(hostvars[seed].headrace_advertised_address, true) | to_json }},
   "port": {{ hostvars[seed]['headrace_rpc_port'] | default(headrace_configure_rpc_port) | int }}}
  {{ "" if loop.last else "," }}
  {% endfor %}]
# Entries for headrace_listeners, which follow the built-in listeners.
__headrace_configure_listeners: >-
  {%- set bound, advertised = [], [] -%}
  {%- for listener in headrace_listeners | default([], true) -%}
  {%- set _ = bound.append({'name': listener.name | string,
  'address': listener.address | default(headrace_configure_listen_address), 'port': listener.port | int,
  'security_protocol': 'SASL_SSL' if headrace_configure_security | bool else 'PLAINTEXT'}
  | combine(listener | dictsort | selectattr(0, 'match', 'security_|sasl_|client_') | items2dict(0, 1))) -%}
  {%- set _ = advertised.append({'name': listener.name | string,
  'address': listener.advertised_address | default(listener.address) | default(headrace_advertised_address),
  'port': listener.advertised_port | default(listener.port) | int}) -%}
  {%- endfor -%}
  {{ {'kafka_api': bound, 'advertised_kafka_api': advertised} }}
__headrace_configure_node_list: >-
  {{ {'tls': {'node_certificates': headrace_configure_tls_directory ~ '/nodes.crt'}}
     if headrace_configure_security | bool and headrace_certificate_directory | default('') else {} }}
__headrace_configure_content: >-
  {{ {'headrace': __headrace_configure_node
        | combine({'seed_servers': __headrace_configure_seeds | from_json})
        | combine(__headrace_configure_secured if headrace_configure_security | bool else {})
        | combine(__headrace_configure_listeners, __headrace_configure_node_list,
                  recursive=true, list_merge='append')
        | combine(headrace_configure_properties, recursive=true)}
     | combine({'tuner': headrace_configure_tuners} if headrace_configure_tuners else {}) }}
__headrace_configure_credentials_file: >-
  {{ headrace_configure_properties.storage_credentials_file
     | default(headrace_configure_file | dirname ~ '/storage-credentials', true) }}
