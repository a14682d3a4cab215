---
argument_specs:
  main:
    short_description: Brings users, access rules and quotas to what the inventory says
    description:
      - Writes files for clients, too, with the superuser's login, here and for root on each node.
    options:
      headrace_access_superuser:
        type: str
        default: "{{ headrace_superuser | default('admin') }}"
        description: Name of the user that may do everything.
      headrace_access_password:
        type: str
        no_log: true
        default: "{{ headrace_superuser_password | default('') }}"
        description: Its password; without one, a password is made and kept in the directory below.
      headrace_access_superusers:
        type: list
        elements: str
        default: "{{ headrace_superusers | default([]) }}"
        description: Others that may do everything, for example User:CN=ops,O=Acme.
      headrace_access_users:
        type: dict
        no_log: true
        default: "{{ headrace_users | default({}) }}"
        description: >-
          Users by name, each with a password and rules such as `read topic:orders`; the rules are
          all that the user has.
      headrace_access_roles:
        type: dict
        default: "{{ headrace_roles | default({}) }}"
        description: >-
          Roles by name, each with its members (users, or group:NAME as tokens name groups) and
          rules; these are all that the role has.
      headrace_access_absent_users:
        type: list
        elements: str
        default: "{{ headrace_absent_users | default([]) }}"
        description: Users to delete, with their rules; roles as role:NAME.
      headrace_access_quotas:
        type: dict
        default: "{{ headrace_quotas | default({}) }}"
        description: >-
          Limits by whose they are, for example user:ann with producer_byte_rate 10MiB.
      headrace_access_authorization:
        type: str
        choices: ["off", "report", "on"]
        default: "on"
        description: Whether access rules decide.
      headrace_access_audit:
        type: bool
        default: "{{ headrace_audit | default(true) }}"
        description: Whether logins, changes and refusals are written to the topic __audit_log.
      headrace_access_open_ports:
        type: bool
        default: "{{ headrace_open_ports | default(headrace_ports_open | default(false)) }}"
        description: >-
          Whether the ports without a login are still there. Who comes that way may do everything,
          as before.
      headrace_access_directory:
        type: path
        default: "{{ headrace_private_directory | default(inventory_dir ~ '/private') }}"
        description: Where files for clients are written, here.
      headrace_access_secure_port:
        type: int
        default: "{{ headrace_secure_port | default(9093) }}"
        description: Port of the Kafka API with TLS and logins.
      headrace_access_group:
        type: str
        default: headrace
        description: The cluster's inventory group.
