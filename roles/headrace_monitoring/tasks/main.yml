---
- name: Configure the Prometheus and Alertmanager listen addresses
  # Do this first: installation starts the services, and a local broker may use their default port.
  ansible.builtin.copy:
    content: "ARGS=\"{{ item.arguments }}\"\n"
    dest: /etc/default/{{ item.service }}
    owner: root
    group: root
    mode: "0644"
  loop:
    - service: prometheus
      arguments: >-
        --web.listen-address={{ headrace_monitoring_listen_address }}:9090
        --storage.tsdb.retention.time={{ headrace_monitoring_retention }}
    - service: prometheus-alertmanager
      arguments: >-
        --web.listen-address={{ headrace_monitoring_listen_address }}:9093 --cluster.listen-address=
  loop_control:
    label: "{{ item.service }}"
  notify:
    - Restart Prometheus
    - Restart Alertmanager

- name: Install Prometheus and Alertmanager
  ansible.builtin.include_tasks: packages.yml
  vars:
    __headrace_monitoring_packages: [prometheus, prometheus-alertmanager]

- name: Install the alert rules
  ansible.builtin.copy:
    src: alerts.yml
    dest: /etc/prometheus/headrace-alerts.yml
    owner: root
    group: root
    mode: "0644"
    validate: promtool check rules %s
  notify: Reload Prometheus

- name: Detect the open ports of an existing cluster
  ansible.builtin.import_role:
    name: headrace_ports
  vars:
    headrace_ports_group: "{{ headrace_monitoring_group }}"
  when:
    - __headrace_monitoring_cluster.headrace_security | default(false) | bool
    - __headrace_monitoring_cluster.headrace_open_ports is not defined

- name: Set up Prometheus credentials for a secured cluster
  ansible.builtin.include_tasks: credentials.yml
  when: __headrace_monitoring_needs_auth | bool

- name: Configure scrape targets
  ansible.builtin.template:
    src: prometheus.yml.j2
    dest: /etc/prometheus/prometheus.yml
    owner: root
    group: prometheus
    mode: "0640"
  # The file may contain a password.
  diff: false
  notify: Reload Prometheus

- name: Configure alert receivers
  ansible.builtin.template:
    src: alertmanager.yml.j2
    dest: /etc/prometheus/alertmanager.yml
    owner: root
    group: prometheus
    mode: "0640"
  # Receivers contain webhook URLs, passwords and API keys.
  diff: false
  notify: Restart Alertmanager

- name: Check whether Grafana is installed
  ansible.builtin.stat:
    path: /etc/grafana/provisioning/dashboards
  register: __headrace_monitoring_grafana

- name: Install the Grafana dashboard
  ansible.builtin.copy:
    src: "{{ item.file }}"
    dest: "{{ item.dest }}"
    owner: root
    group: grafana
    mode: "0640"
  loop:
    - {file: dashboard.json, dest: /etc/grafana/provisioning/dashboards/headrace.json}
    - {file: grafana.yml, dest: /etc/grafana/provisioning/dashboards/headrace.yml}
  loop_control:
    label: "{{ item.file }}"
  when: __headrace_monitoring_grafana.stat.exists

- name: Start Prometheus and Alertmanager
  ansible.builtin.systemd_service:
    name: "{{ item }}"
    state: started
    enabled: true
  loop: [prometheus, prometheus-alertmanager]
  when: not ansible_check_mode
