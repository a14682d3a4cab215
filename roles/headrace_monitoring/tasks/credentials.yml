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

- name: Read the cluster's CA certificate
  ansible.builtin.slurp:
    src: >-
      {{ hostvars[__headrace_monitoring_broker].headrace_tls_directory
         | default('/etc/headrace/tls') }}/ca.crt
  register: __headrace_monitoring_ca
  run_once: true
  delegate_to: "{{ __headrace_monitoring_broker }}"

- name: Install the cluster's CA certificate
  ansible.builtin.copy:
    content: "{{ __headrace_monitoring_ca.content | b64decode }}"
    dest: /etc/prometheus/headrace-ca.crt
    owner: root
    group: root
    mode: "0644"
