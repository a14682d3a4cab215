---
# Runs after every worker has the plugins and secrets.

- name: Write the connection file for the CLI, the console and the metrics
  # Nodes read it at each use, so they need no restart.
  ansible.builtin.copy:
    content: >-
      {{ __headrace_connect_login | combine({'urls': __headrace_connect_urls.split(',')},
           {'ca': 'tls/ca.crt' if item in groups['headrace'] else __headrace_connect_active ~ '/ca.crt'}
           if __headrace_connect_secured else {}) | to_nice_yaml }}
    dest: /etc/headrace/connect.yaml
    owner: root
    group: headrace
    mode: "0640"
  loop: "{{ (ansible_play_hosts + groups['headrace']) | unique }}"
  delegate_to: "{{ item }}"
  diff: false
  ignore_unreachable: true
  any_errors_fatal: false
  when: inventory_hostname == ansible_play_batch | first

- name: Write the connection file on the control node
  ansible.builtin.copy:
    content: >-
      {{ __headrace_connect_login | combine({'urls': __headrace_connect_urls.split(',')},
           {'ca': __headrace_connect_ca_path ~ '/ca.crt'} if __headrace_connect_secured else {})
           | to_nice_yaml }}
    dest: "{{ __headrace_connect_private_path }}/connect.yaml"
    mode: "0600"
  diff: false
  delegate_to: localhost
  become: false
  run_once: true

- name: Leave the connectors unchanged while some workers may lack their secrets
  ansible.builtin.debug:
    msg: "WARNING: connectors are applied only by a run that reaches every worker"
  register: __headrace_connect_partial
  when: groups['headrace_connect'] | reject('in', ansible_play_hosts) | length > 0
  run_once: true

- name: Apply the connectors
  when: __headrace_connect_partial is skipped
  vars:
    __headrace_connect_entry: >-
      {{ __headrace_connect_plan.connectors | selectattr('name', 'eq', item) | first }}
    # Check mode has not installed the new secrets, plugins and files that validation would need.
    __headrace_connect_is_preview: >-
      {{ ansible_check_mode and (__headrace_connect_prepared is changed
         or __headrace_connect_settings is changed or __headrace_connect_extras_differ) }}
  block:
    - name: Warn about the connectors
      ansible.builtin.debug:
        msg: "WARNING: {{ item }}"
      loop: "{{ __headrace_connect_plan.warnings | default([]) }}"
      loop_control:
        label: headrace_connectors
      run_once: true

    - name: Validate the connectors
      headrace_connector: &connector
        name: "{{ item }}"
        state: "{{ __headrace_connect_entry.state }}"
        config: "{{ __headrace_connect_entry.config }}"
        timeout: "{{ headrace_connect_timeout_seconds }}"
        validate: "{{ not __headrace_connect_is_preview }}"
      # Ansible prints a failed item, and a configuration may fail because it holds a secret.
      loop: &names "{{ __headrace_connect_plan.connectors | map(attribute='name') }}"
      check_mode: true
      run_once: true

    - name: Grant each connector its ACLs
      ansible.builtin.import_tasks: access.yml
      vars:
        __headrace_connect_access:
          roles: "{{ __headrace_connect_plan.roles }}"
          absent: "{{ __headrace_connect_plan.absent }}"

    - name: Change the connectors and wait until they run
      headrace_connector: *connector
      loop: *names
      diff: false
      run_once: true
      when: not ansible_check_mode

    - name: Delete the secrets that were replaced
      ansible.builtin.import_tasks: secrets.yml
      vars:
        __headrace_connect_prune: true
