---
- name: Reload or restart the monitoring services whose files have changed
  # Unlike a handler, the record of what was last applied survives an interrupted run.
  ansible.builtin.shell:
    cmd: |
      set -e
      umask 077
      record=/etc/prometheus/.{{ item.name }}.{{ item.action }}
      checksums=$(sha256sum {{ item.files }})
      if [ "$checksums" != "$(cat $record 2>/dev/null)" ]; then
        systemctl daemon-reload
        systemctl try-{{ item.action }} {{ item.name }}
        echo "$checksums" >$record
        echo applied
      fi
  loop: "{{ __headrace_monitoring_services }}"
  loop_control:
    label: "{{ item.action }} {{ item.name }}"
  register: __headrace_monitoring_service
  changed_when: __headrace_monitoring_service.stdout == 'applied'

- name: Start the monitoring services
  ansible.builtin.systemd_service:
    name: "{{ item }}"
    state: started
    enabled: true
  loop: "{{ __headrace_monitoring_services | map(attribute='name') | unique }}"
