---
- name: Inspect Grafana on this host
  ansible.builtin.shell:
    cmd: |
      test -e {{ __headrace_monitoring_dropin }} && echo managed
      test -e {{ __headrace_monitoring_login_file }} && echo initialized
      test -d /etc/grafana/provisioning/dashboards && echo provisionable
      test -e /etc/grafana/grafana.ini && echo configured
      test "$(dpkg-query -Wf '${db:Status-Status}' grafana)" = installed && echo installed
      test -n "$(apt-cache madison grafana)" && echo available
      grep -qsE ':{{ "%04X" % headrace_monitoring_grafana_port | int }} 0+:0000 0A' /proc/net/tcp* &&
        echo listening
      true
  register: __headrace_monitoring_grafana
  changed_when: false
  check_mode: false

- name: Download the signing key of the Grafana repository
  ansible.builtin.uri:
    url: "{{ headrace_monitoring_grafana_repository }}/gpg-full.key"
    return_content: true
    timeout: 10
  register: __headrace_monitoring_key
  failed_when: false
  check_mode: false
  # The URL of a mirror may contain credentials.
  no_log: true
  when:
    - __headrace_monitoring_wants_grafana
    - __headrace_monitoring_needs_repository
    - ansible_facts['pkg_mgr'] == 'apt'

- name: Report why Grafana cannot be installed
  ansible.builtin.debug:
    msg: >-
      Grafana is not installed: {{ __headrace_monitoring_obstacle }}. To omit it, set
      headrace_monitoring_grafana to false.
  failed_when: __headrace_monitoring_mode != 'auto'
  when: __headrace_monitoring_wants_grafana and __headrace_monitoring_obstacle != ''

- name: Install and configure Grafana
  ansible.builtin.include_tasks: grafana_install.yml
  when: __headrace_monitoring_manages_grafana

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
  when: __headrace_monitoring_manages_grafana or 'provisionable' in __headrace_monitoring_found

- name: Run Grafana
  when: __headrace_monitoring_manages_grafana and not ansible_check_mode
  block:
    - name: Start or restart Grafana
      ansible.builtin.include_tasks: services.yml
      vars:
        __headrace_monitoring_services:
          - name: grafana-server
            action: restart
            files: "{{ __headrace_monitoring_dropin }} /etc/grafana/provisioning/*/headrace.yml"

    - name: Wait until Grafana listens
      ansible.builtin.wait_for:
        host: "{{ headrace_monitoring_grafana_listen_address }}"
        port: "{{ headrace_monitoring_grafana_port }}"
        timeout: "{{ headrace_monitoring_timeout_seconds }}"
        msg: Grafana did not start listening in time; see `journalctl -u grafana-server`
