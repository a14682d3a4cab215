---
- name: See whether the package is there and a broker runs
  ansible.builtin.shell:
    cmd: |
      test -x /usr/bin/headrace && echo installed || echo bare
      if [ -e /run/headrace/waiting ]; then echo activating
      else systemctl show --property=ActiveState --value headrace.service; fi
  register: __headrace_configure_state
  changed_when: false
  check_mode: false

- name: Look for data of a release that put none on headrace_data_mount
  ansible.builtin.stat:
    path: /var/lib/headrace/data/identity.json
  register: __headrace_configure_former
  check_mode: false

- name: Leave the data where it is
  ansible.builtin.set_fact: # noqa: var-naming[no-role-prefix] - the roles after this one go by it
    headrace_configure_data_directory: /var/lib/headrace/data
    headrace_data_directory: /var/lib/headrace/data
  when:
    - __headrace_configure_former.stat.exists
    - headrace_data_directory is not defined

- name: Make the data folder
  # The broker's user may not, outside /var/lib/headrace. The disks above are mounted first: the folder
  # must not lie hidden below one, and the lint that follows tells when one is missing.
  # systemd-tmpfiles follows no link that the broker's user has laid.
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
  register: __headrace_configure_folder
  changed_when: "' exists' not in __headrace_configure_folder.msg"
  when: __headrace_configure_state.stdout_lines[0] == 'installed'

- name: Detect the open ports of an existing cluster
  ansible.builtin.import_role:
    name: headrace_ports
  vars:
    headrace_ports_group: "{{ headrace_configure_group }}"
  when:
    - headrace_configure_security | bool
    - headrace_open_ports is not defined

- name: Choose how the nodes talk to each other
  ansible.builtin.include_tasks: rpc_tls.yml
  when: __headrace_configure_state.stdout_lines[0] == 'installed'

- name: Choose what judges the configuration
  ansible.builtin.include_tasks: program.yml
  when: __headrace_configure_state.stdout_lines[0] == 'installed'

- name: Write the wanted configuration beside the live one
  ansible.builtin.template:
    src: headrace.yaml.j2
    dest: "{{ headrace_configure_staged_file }}"
    owner: root
    group: headrace
    mode: "0640"
    # What the program refuses never lies ready for a restart.
    validate: "{{ __headrace_configure_program }} config lint --config %s"
  # Only a bare host in check mode has no folder, no group and no program yet.
  when: __headrace_configure_state.stdout_lines[0] == 'installed'

- name: Remove what was unpacked
  ansible.builtin.file:
    path: "{{ headrace_configure_package_directory }}/unpacked"
    state: absent
  changed_when: false

- name: Compare it with the file of a broker that never became ready
  ansible.builtin.command:
    argv: [cmp, --silent, "{{ headrace_configure_staged_file }}", "{{ headrace_configure_file }}"]
  register: __headrace_configure_same
  changed_when: false
  failed_when: false
  when:
    - __headrace_configure_state.stdout_lines[0] == 'installed'
    - __headrace_configure_state.stdout_lines[1] == 'activating'

- name: Stop a broker that never became ready, where it is to get another file
  # That of the first attempt may be what keeps it from serving.
  ansible.builtin.systemd_service:
    name: headrace.service
    state: stopped
  when: __headrace_configure_same.rc | default(0) != 0

- name: Let it take effect where no broker runs
  ansible.builtin.include_tasks: apply.yml
  when:
    - __headrace_configure_state.stdout_lines[0] == 'installed'
    - __headrace_configure_state.stdout_lines[1] in ['inactive', 'failed']
      or __headrace_configure_same.rc | default(0) != 0
