---
headrace:
  vars:
    headrace_open_ports: false
    headrace_roll_samples: 1
    headrace_certificate_directory: "{{ inventory_dir }}/private/certificates"
    headrace_listeners:
      - name: backend
        address: "{{ headrace_replication_address }}"
        port: 9094
        security_protocol: SSL
        client_certificates: required
    headrace_users:
      CN=app: {rules: [all topic:*, all group:*]}
