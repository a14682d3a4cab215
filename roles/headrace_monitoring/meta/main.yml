---
galaxy_info:
  role_name: monitoring
  namespace: headrace
  author: Headrace maintainers
  description: Sets up Prometheus, Alertmanager and Grafana to monitor a cluster
  license: Apache-2.0
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: []
