---
# SSH user: unprivileged, with sudo access.
ansible_user: admin

headrace_cluster_name: stream
headrace_package_file: "{{ inventory_dir }}/../../dist/headrace_0.6.0_amd64.deb"

# Inventory names of the seed nodes. Do not change this list when you add nodes.
headrace_seeds: [stream-a1, stream-b1, stream-c1]

# Require TLS, authentication and ACLs on every port. When securing an existing cluster, keep
# headrace_open_ports true until all clients have migrated.
headrace_security: true
headrace_open_ports: false

# Extra settings for the `headrace:` section of /etc/headrace/headrace.yaml.
headrace_node_properties:
  # Initial values only. Change cluster-wide settings later with headrace_cluster_properties.
  default_replication_factor: 3
  min_insync_replicas: 2
  # Metrics contain topic and group names. monitoring.yml creates a user for Prometheus.
  admin: {metrics_login: true}

# Back up all topics to a bucket. Hosts without a cloud identity also need
# headrace_storage_credentials.
# headrace_storage_url: s3://acme-backups/stream?region=eu-central-1
