"""Documentation of the options that all modules share."""


class ModuleDocFragment:
    DOCUMENTATION = """
options:
  admin:
    description: Admin API addresses, tried in order. Defaults to the node on the managed host.
    type: list
    elements: str
  brokers:
    description: Kafka bootstrap servers. Defaults to those of O(client_config) or the local node.
    type: list
    elements: str
  client_config:
    description: A client.properties file on the managed host, with credentials and the CA.
    type: path
  executable:
    description: Name or path of the Headrace CLI.
    type: path
    default: headrace
  timeout:
    description: Seconds to wait for each request.
    type: int
    default: 30
requirements:
  - The Headrace CLI, version 0.5.0 or newer, on the managed host.
notes:
  - On a broker host, use C(become) and C(run_once). No connection option is needed there.
  - A task that names another cluster fails if an address that it needs leads to the local cluster.
"""
