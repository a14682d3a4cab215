---
- name: Reload Prometheus
  ansible.builtin.systemd_service:
    name: prometheus
    state: reloaded

- name: Restart Prometheus
  ansible.builtin.systemd_service:
    name: prometheus
    state: restarted

- name: Restart Alertmanager
  ansible.builtin.systemd_service:
    name: prometheus-alertmanager
    state: restarted
