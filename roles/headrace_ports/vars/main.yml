---
# One word per host. The package's own file has no seeds and listens on loopback only.
__headrace_ports_states: >-
  {% for file in __headrace_ports_files.results %}
  {% set node = (file.stdout | default('') | from_yaml or {}).headrace | default({}, true) %}
  {% set listeners = node.kafka_api | default([]) %}
  {% set protocols = listeners | map(attribute='security_protocol', default='PLAINTEXT')
  | map('upper') | list %}
  {% if file.stdout is not defined %} unreachable
  {% elif '# headrace_open_ports: false' in file.stdout %} closed
  {% elif node.admin.login | default(false) and 'PLAINTEXT' not in protocols %} closed
  {% elif node.seed_servers | default([])
  or listeners | rejectattr('address', 'eq', '127.0.0.1') | list %} open
  {% else %} new
  {% endif %}
  {% endfor %}
