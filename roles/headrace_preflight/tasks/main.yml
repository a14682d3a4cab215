---
- name: List the listening sockets
  ansible.builtin.command:
    cmd: ss --listening --tcp --numeric --no-header --extended
  register: __headrace_preflight_sockets
  changed_when: false
  check_mode: false

- name: Get the UID of the broker user
  # In a container, root can see a socket's UID but not always its process.
  ansible.builtin.command:
    cmd: id --user headrace
  register: __headrace_preflight_user
  changed_when: false
  failed_when: false
  check_mode: false

- name: Measure free space for the data directory
  ansible.builtin.shell:
    cmd: |
      path={{ headrace_preflight_data_directory | quote }}
      while [ ! -d "$path" ]; do path=$(dirname "$path"); done
      df --output=avail --block-size=1 "$path"
  register: __headrace_preflight_free
  changed_when: false
  check_mode: false

- name: Get the glibc version
  ansible.builtin.command:
    cmd: getconf GNU_LIBC_VERSION
  register: __headrace_preflight_libc
  changed_when: false
  failed_when: false
  check_mode: false

- name: List the ports open in firewalld
  ansible.builtin.command:
    cmd: firewall-cmd --list-ports
  register: __headrace_preflight_firewall
  changed_when: false
  failed_when: false
  check_mode: false

- name: Read the clock
  ansible.builtin.command:
    cmd: date +%s
  register: __headrace_preflight_clock
  changed_when: false
  check_mode: false

- name: Check for the package file or repository key on the control node
  ansible.builtin.stat:
    path: "{{ item }}"
  register: __headrace_preflight_files
  delegate_to: localhost
  become: false
  check_mode: false
  loop: >-
    {{ [headrace_preflight_package_file if headrace_preflight_package_repository == ''
        else headrace_package_key | default('', true)] | select | list }}

- name: Compute clock skew against the control node
  ansible.builtin.set_fact:
    __headrace_preflight_skew_seconds: >-
      {{ (__headrace_preflight_clock.stdout | int) - (now(utc=true).timestamp() | int) }}

- name: Verify host requirements
  ansible.builtin.assert:
    that: item.ok | bool
    fail_msg: "{{ item.message }}"
    quiet: true
  loop: "{{ __headrace_preflight_checks }}"
  loop_control:
    label: "{{ item.name }}"
