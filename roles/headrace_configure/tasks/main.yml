---
- name: Get the package and service state
  ansible.builtin.shell:
    cmd: |
      test -x /usr/bin/headrace && echo installed || echo bare
      if [ -e /run/headrace/waiting ]; then echo activating
      else systemctl show --property=ActiveState --value headrace.service; fi
      test ! -e /var/lib/headrace/data/identity.json || echo default-directory
  register: __headrace_configure_state
  changed_when: false
  check_mode: false

- name: Keep using the existing data directory
  ansible.builtin.set_fact: # noqa: var-naming[no-role-prefix] - later roles read it
    headrace_configure_data_directory: /var/lib/headrace/data
    headrace_data_directory: /var/lib/headrace/data
  when:
    - "'default-directory' in __headrace_configure_state.stdout_lines"
    - headrace_data_directory is not defined

- name: Create the data directory
  # The broker user cannot create directories outside /var/lib/headrace. RequiresMountsFor mounts
  # the disk first so that it cannot hide the directory; `config lint` reports a missing disk.
  # systemd-tmpfiles does not follow symlinks planted by the broker user.
  ansible.builtin.command:
    argv:
      - systemd-run
      - --quiet
      - --pipe
      - --wait
      - --property=RequiresMountsFor="{{ headrace_configure_data_directory }}"
      - systemd-tmpfiles
      - --create
      - "-"
    stdin: d "{{ headrace_configure_data_directory }}" 0750 headrace headrace -
    creates: "{{ headrace_configure_data_directory }}"
  register: __headrace_configure_mkdir
  changed_when: "' exists' not in __headrace_configure_mkdir.msg"
  when: __headrace_configure_state.stdout_lines[0] == 'installed'

- name: Detect the open ports of an existing cluster
  ansible.builtin.import_role:
    name: headrace_ports
  vars:
    headrace_ports_group: "{{ headrace_configure_group }}"
  when:
    - headrace_configure_security | bool
    - headrace_open_ports is not defined

- name: Determine the TLS mode between nodes
  ansible.builtin.include_tasks: rpc_tls.yml
  when: __headrace_configure_state.stdout_lines[0] == 'installed'

- name: Select the binary that validates the configuration
  ansible.builtin.include_tasks: validator.yml
  when: __headrace_configure_state.stdout_lines[0] == 'installed'

- name: Stage and validate the configuration
  ansible.builtin.template:
    src: headrace.yaml.j2
    dest: "{{ headrace_configure_staged_file }}"
    owner: root
    group: headrace
    mode: "0640"
    # Never stage a file that the broker would reject at its next restart.
    validate: "{{ __headrace_configure_program }} config lint --config %s"
  # In check mode, a fresh host has no configuration directory, group or binary yet.
  when: __headrace_configure_state.stdout_lines[0] == 'installed'

- name: Validate the configuration and compare it with the active one (check mode)
  # Check mode skips the template's validation. It also provides neither a pending package nor a
  # new data directory, which the configuration may need.
  ansible.builtin.shell:
    cmd: |
      set -e
      file=$(mktemp)
      trap 'rm "$file"' EXIT
      cat >"$file"
      cmp --silent "$file" {{ headrace_configure_file | quote }} || echo differs
      headrace config lint --config "$file" >&2
    stdin: "{{ lookup('ansible.builtin.template', 'headrace.yaml.j2') }}"
    stdin_add_newline: false
  register: __headrace_configure_preview
  changed_when: false
  failed_when:
    - __headrace_configure_preview.rc != 0
    - not __headrace_install_needed | default(false) and __headrace_configure_mkdir is not changed
  check_mode: false
  when: ansible_check_mode and __headrace_configure_state.stdout_lines[0] == 'installed'

- name: Warn about a configuration that only the real run can validate
  ansible.builtin.debug:
    msg: "WARNING: the installed version rejects it: {{ __headrace_configure_preview.stderr }}"
  when: __headrace_configure_preview.rc | default(0) != 0

- name: Order the broker after the mount of its data directory
  ansible.builtin.include_tasks: mount.yml
  # The unit's StateDirectory covers a mount at /var/lib/headrace.
  when:
    - __headrace_configure_state.stdout_lines[0] == 'installed'
    - headrace_configure_data_directory != '/var/lib/headrace/data'
      or headrace_data_mount | default('') == '/var/lib/headrace/data'

- name: Give the broker the credentials for the cluster's bucket
  ansible.builtin.include_tasks: bucket.yml
  when:
    - __headrace_configure_state.stdout_lines[0] == 'installed'
    - headrace_storage_credentials is defined

- name: Remove the unpacked package
  ansible.builtin.file:
    path: "{{ headrace_configure_package_directory }}/unpacked"
    state: absent
  changed_when: false
  when: __headrace_configure_unpacked.stdout | default('') == 'unpacked'

- name: Check for configuration changes on a broker that never became ready
  ansible.builtin.command:
    argv: [cmp, --silent, "{{ headrace_configure_staged_file }}", "{{ headrace_configure_file }}"]
  register: __headrace_configure_cmp
  changed_when: false
  failed_when: false
  when:
    - __headrace_configure_state.stdout_lines[0] == 'installed'
    - __headrace_configure_state.stdout_lines[1] == 'activating'

- name: Stop a broker that never became ready to replace its configuration
  # The current configuration may be the reason that it is stuck.
  ansible.builtin.systemd_service:
    name: headrace.service
    state: stopped
  when: __headrace_configure_cmp.rc | default(0) != 0

- name: Apply the configuration if the broker is stopped
  ansible.builtin.include_tasks: apply.yml
  when:
    - not ansible_check_mode
    - __headrace_configure_state.stdout_lines[0] == 'installed'
    - __headrace_configure_state.stdout_lines[1] in ['inactive', 'failed']
      or __headrace_configure_cmp.rc | default(0) != 0
