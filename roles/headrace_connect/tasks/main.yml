---
# Only stages changes. start.yml and restart.yml activate them, on one host at a time.

- name: Check the settings and download the plugins
  ansible.builtin.import_tasks: check.yml

- name: Check the passwords if some workers are left out
  ansible.builtin.import_tasks: passwords.yml
  when:
    - inventory_hostname == ansible_play_batch | first
    - groups['headrace_connect'] | reject('in', ansible_play_hosts) | length > 0

- name: Look for an installed worker
  ansible.builtin.stat:
    path: "{{ __headrace_connect_active }}"
  register: __headrace_connect_installed

- name: Report a new worker (check mode)
  ansible.builtin.debug:
    msg: >-
      install Java and {{ __headrace_connect_directories | map('basename') | join(', ') }}, and start a
      worker at {{ __headrace_connect_url }}; connectors can be previewed once every worker runs
  changed_when: true
  when: ansible_check_mode and not __headrace_connect_installed.stat.exists

- name: Set up the worker
  when: __headrace_connect_installed.stat.exists or not ansible_check_mode
  block:
    - name: Install the software
      ansible.builtin.import_tasks: install.yml

    - name: Store the secrets of the connectors
      ansible.builtin.import_tasks: secrets.yml

    - name: List the connectors that the workers have
      # The second command also asks the other workers. If all are down, they must remain repairable.
      ansible.builtin.shell:
        cmd: |
          HEADRACE_CONNECT_CONFIG={{ __headrace_connect_active }}/connect.yaml \
            headrace connect list --format json || headrace connect list --format json
      register: __headrace_connect_registered
      # The error of a failed task may quote a record.
      no_log: true
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Refuse to remove a plugin that a connector needs
      # A JAR lists the names of its files uncompressed.
      ansible.builtin.shell:
        cmd: |
          has() { LC_ALL=C grep -rqsE "/${class##*.}(Connector)?[.]class" "$@"; }
          for class in $classes; do
            has {{ __headrace_connect_directories | map('quote') | join(' ') }}
            # Status 2 means that check mode has not installed a new plugin.
            if [ $? = 1 ] && has /opt/headrace-connect; then
              echo "a connector needs $class; keep its plugin in headrace_connect_plugins," \
                "or delete the connector in an earlier run (see 'headrace connect list')" >&2
              exit 1
            fi
          done
      vars:
        __headrace_connect_listed: >-
          {{ __headrace_connect_plan.connectors | map(attribute='config') | map('dict2items') | flatten
             | selectattr('key', 'eq', 'connector.class') | map(attribute='value') }}
        # Connectors outlive their entries, and are changed or deleted only after the restart.
        __headrace_connect_running: >-
          {{ __headrace_connect_registered.stdout | default('[]', true) | from_json
             | map(attribute='plugin') }}
      environment:
        classes: "{{ (__headrace_connect_listed + __headrace_connect_running) | unique | join(' ') }}"
      changed_when: false
      check_mode: false

    - name: Stage the certificate
      ansible.builtin.include_tasks: certificate.yml
      when: __headrace_connect_secured

    - name: Stage the configuration
      ansible.builtin.import_tasks: configure.yml

    - name: Check the worker
      ansible.builtin.script: worker.sh state
      register: __headrace_connect_state
      changed_when: false
      check_mode: false

    - name: Create the workers' Kafka user
      ansible.builtin.import_tasks: access.yml
      vars:
        __headrace_connect_access:
          users: "{{ {headrace_connect_username: {'password': __headrace_connect_logins.connect}} }}"
          roles: >-
            {{ {headrace_connect_group_id:
                {'members': [headrace_connect_username], 'rules': __headrace_connect_rules}} }}
