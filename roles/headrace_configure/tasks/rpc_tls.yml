---
# Sets __headrace_configure_rpc_tls. A new cluster starts directly with `required`.

- name: Read the current rpc_tls mode
  # Versions without rpc_tls print nothing.
  ansible.builtin.command:
    argv: [headrace, config, get, headrace.rpc_tls, --config, "{{ headrace_configure_file }}"]
  register: __headrace_configure_current_mode
  changed_when: false
  failed_when: false
  check_mode: false
  when: __headrace_configure_state.stdout_lines[1] not in ['inactive', 'failed']

- name: Check whether the running nodes outside this play require TLS
  ansible.builtin.shell: # noqa: command-instead-of-module - read-only query
    cmd: |
      systemctl is-active --quiet headrace.service &&
        grep -Eq '^ +rpc_tls: required$' {{ headrace_configure_file | quote }}
  loop: "{{ groups[headrace_configure_group] | difference(ansible_play_hosts) }}"
  delegate_to: "{{ item }}"
  register: __headrace_configure_peers
  changed_when: false
  failed_when: false
  check_mode: false
  ignore_unreachable: true
  any_errors_fatal: false
  when:
    - headrace_configure_security | bool
    - __headrace_configure_current_mode.stdout is not defined

- name: Advance rpc_tls one step beyond the lowest mode in the cluster
  ansible.builtin.set_fact:
    __headrace_configure_rpc_tls: >-
      {{ __headrace_configure_next if __headrace_configure_targets_all
         else __headrace_configure_current_mode.stdout | default(__headrace_configure_joining_mode)
              or 'accepted' }}
  vars:
    # With --limit or a host down, running nodes keep their mode. If one requires TLS, all use it,
    # so a new node can require it too. Otherwise it must also accept plaintext.
    __headrace_configure_joining_mode: >-
      {{ 'required' if 0 in __headrace_configure_peers.results | map(attribute='rc', default=1)
                       or 'required' in __headrace_configure_current_modes
         else __headrace_configure_lowest_mode
         if ansible_play_hosts_all is superset(groups[headrace_configure_group]) else 'preferred' }}
    __headrace_configure_targets_all: >-
      {{ groups[headrace_configure_group] | difference(ansible_play_hosts) | length == 0 }}
    __headrace_configure_current_modes: >-
      {{ ansible_play_hosts | map('extract', hostvars, '__headrace_configure_current_mode')
         | selectattr('stdout', 'defined') | map(attribute='stdout')
         | map('default', 'off', true) | list }}
    __headrace_configure_lowest_mode: >-
      {{ __headrace_configure_steps | select('in', __headrace_configure_current_modes)
         | first | default('required') }}
    __headrace_configure_next: >-
      {{ (__headrace_configure_steps + ['required'])[
           __headrace_configure_steps.index(__headrace_configure_lowest_mode) + 1] }}
  when: headrace_configure_security | bool

- name: Verify that the new rpc_tls mode is compatible with peers
  ansible.builtin.assert:
    that: (__headrace_configure_from | int - __headrace_configure_to | int) | abs <= 1
    fail_msg: >-
      rpc_tls is {{ __headrace_configure_steps[__headrace_configure_from | int] }} and would become
      {{ __headrace_configure_steps[__headrace_configure_to | int] }}, but nodes in these modes
      cannot communicate. Step through {{ __headrace_configure_steps | join(', ') }} with one
      rolling restart each (set headrace_security, or rpc_tls in headrace_node_properties)
    quiet: true
  when: __headrace_configure_current_mode.stdout is defined
  vars:
    __headrace_configure_from: >-
      {{ __headrace_configure_steps.index(__headrace_configure_current_mode.stdout or 'off') }}
    __headrace_configure_to: >-
      {{ __headrace_configure_steps.index(
           __headrace_configure_content.headrace.rpc_tls | default('off')) }}
