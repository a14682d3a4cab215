---
galaxy_info:
  role_name: restore
  namespace: headrace
  author: Headrace maintainers
  description: Restores a cluster from a bucket
  license: Apache-2.0
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: []
