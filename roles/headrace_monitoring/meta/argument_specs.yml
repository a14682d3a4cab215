---
argument_specs:
  main:
    short_description: Watches a cluster with Prometheus and Alertmanager
    description:
      - Installs both from the distribution's packages, with alert rules, and a dashboard where there is
        Grafana.
    options: &options
      headrace_monitoring_group:
        type: str
        default: headrace
        description: The group of all brokers.
      headrace_monitoring_listen_address:
        type: str
        default: 127.0.0.1
        description: Where Prometheus and Alertmanager listen; neither asks for a login.
      headrace_monitoring_retention:
        type: str
        default: 30d
        description: How long measurements are kept.
      headrace_monitoring_username:
        type: str
        default: prometheus
        description: The user as which Prometheus logs in, where the brokers ask for it; made for it.
      headrace_monitoring_password:
        type: str
        no_log: true
        default: ""
        description: That user's password; without one it is made, and kept beside the inventory.
      headrace_monitoring_receivers:
        type: list
        elements: dict
        no_log: true
        default: []
        description: Alertmanager's receivers, of which the first gets all alerts.
  node:
    short_description: Lets Prometheus see a broker's host, by node_exporter
    options: *options
