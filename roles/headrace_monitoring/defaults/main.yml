---
headrace_monitoring_group: headrace
headrace_monitoring_listen_address: 127.0.0.1
headrace_monitoring_retention: 30d
headrace_monitoring_username: prometheus
headrace_monitoring_password: ""
headrace_monitoring_receivers: []
headrace_monitoring_alertmanager_port: 9093
headrace_monitoring_node_exporter: true
headrace_monitoring_timeout_seconds: 90
headrace_monitoring_grafana: auto
headrace_monitoring_grafana_listen_address: 127.0.0.1
headrace_monitoring_grafana_port: 3000
headrace_monitoring_grafana_password: ""
headrace_monitoring_grafana_repository: https://apt.grafana.com
headrace_monitoring_grafana_package_file: ""
