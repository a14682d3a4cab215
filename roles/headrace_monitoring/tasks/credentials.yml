---
- name: Create the Prometheus user
  ansible.builtin.command:
    argv: >-
      {{ ['headrace', 'security', 'apply', '-', '--format=json']
         + (['--dry-run'] if ansible_check_mode else []) }}
    stdin: "{{ __headrace_monitoring_user | to_json(ensure_ascii=false) }}"
  register: __headrace_monitoring_applied
  changed_when: (__headrace_monitoring_applied.stdout | from_json).changes | length > 0
  check_mode: false
  no_log: true
  run_once: true
  delegate_to: "{{ __headrace_monitoring_broker }}"

- name: Install the cluster's CA certificate
  ansible.builtin.copy:
    src: "{{ __headrace_monitoring_directory }}/ca.crt"
    dest: /etc/prometheus/headrace-ca.crt
    owner: root
    group: root
    mode: "0644"
