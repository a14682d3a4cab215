---
# A run that leaves out some workers must not change the passwords that those use.

- name: Compare the passwords with those that each worker uses
  ansible.builtin.shell:
    cmd: |
      cd {{ __headrace_connect_active }} || exit 0
      [ "$(cat users.properties login/jaas)" = "$(cat)" ] || echo differs
    stdin: |
      {{ __headrace_connect_users }}
      {{ __headrace_connect_jaas if __headrace_connect_secured else '' }}
  register: __headrace_connect_compared
  loop: "{{ groups['headrace_connect'] }}"
  delegate_to: "{{ item }}"
  changed_when: false
  check_mode: false
  ignore_unreachable: true
  any_errors_fatal: false
  no_log: true

- name: Refuse a new password that some workers would not get
  ansible.builtin.fail:
    msg: >-
      connect.password or connect-rest.password differs from the one on
      {{ __headrace_connect_differing | join(', ') }}. A new password needs every worker up and no
      --limit. Restore the file, or remove lost workers from the inventory
  vars:
    __headrace_connect_answers: "{{ __headrace_connect_compared.results | selectattr('stdout', 'defined') }}"
    # An unreachable worker presumably has the passwords of the others.
    __headrace_connect_differing: >-
      {{ __headrace_connect_answers | selectattr('stdout') | map(attribute='item')
         | reject('in', ansible_play_hosts
                  if __headrace_connect_answers | length == groups['headrace_connect'] | length else []) }}
  when: __headrace_connect_differing | length > 0
