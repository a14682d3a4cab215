---
# How Ansible gets in: an unprivileged user with sudo.
ansible_user: admin

headrace_cluster_name: stream
headrace_package_file: "{{ inventory_dir }}/../../dist/headrace_0.3.0_amd64.deb"

# The seeds by inventory name. The list stays as it is when nodes are added.
headrace_seeds: [stream-a1, stream-b1, stream-c1]

# TLS, logins and access rules on every port. A cluster that clients use already keeps its open
# ports until they have moved.
headrace_security: true
headrace_open_ports: false

# More keys of /etc/headrace/headrace.yaml, under `headrace:`.
headrace_node_properties:
  default_replication_factor: 3
  min_insync_replicas: 2
  # Metrics contain topic and group names. monitoring.yml creates a user for Prometheus.
  admin: {metrics_login: true}
