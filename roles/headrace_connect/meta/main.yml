---
galaxy_info:
  role_name: connect
  namespace: headrace
  author: Headrace maintainers
  description: Deploys Apache Kafka Connect workers and their connectors.
  license: Apache-2.0
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: []
