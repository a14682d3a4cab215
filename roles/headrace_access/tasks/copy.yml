---
# Needs no password on the control node, and cannot get ahead of the cluster's.

- name: Read the credentials of another node
  ansible.builtin.slurp:
    src: /etc/headrace/client.properties
  register: __headrace_access_peers
  loop: "{{ groups[headrace_access_group] | reject('in', ansible_play_hosts) }}"
  loop_control:
    break_when:
      - __headrace_access_peers.content is defined
  delegate_to: "{{ item }}"
  failed_when: false
  ignore_unreachable: true
  any_errors_fatal: false
  no_log: true

- name: Write superuser credentials for root on the node
  ansible.builtin.copy:
    content: "{{ __headrace_access_peers.results[-1].content | b64decode }}"
    dest: /etc/headrace/client.properties
    owner: root
    group: root
    mode: "0600"
  no_log: true
  when: __headrace_access_peers.results[-1].content is defined
