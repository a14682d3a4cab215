---
- name: List existing files under the mount point
  ansible.builtin.find:
    paths: "{{ headrace_storage_mount }}"
    file_type: any
    hidden: true
  register: __headrace_storage_hidden

- name: Fail if mounting would hide existing data
  ansible.builtin.assert:
    that: __headrace_storage_hidden.matched == 0
    fail_msg: >-
      {{ headrace_storage_mount }} holds data on another disk, which mounting
      {{ __headrace_storage_disk }} would hide: stop the broker and move the data first
    quiet: true

- name: Read file system signatures from the disk
  ansible.builtin.command:
    cmd: wipefs --no-act --noheadings --output TYPE {{ __headrace_storage_disk | quote }}
  register: __headrace_storage_signatures
  changed_when: false
  check_mode: false

- name: Fail if the disk contains other data
  ansible.builtin.assert:
    that: __headrace_storage_disk_types | difference([headrace_storage_filesystem]) | length == 0
    fail_msg: >-
      {{ __headrace_storage_disk }} is not empty: it holds
      {{ __headrace_storage_disk_types | join(', ') }}. To erase it, run wipefs --all on the disk
    quiet: true

- name: Install the file system tools
  ansible.builtin.include_tasks: install_tool.yml
  vars:
    __headrace_storage_program: mkfs.{{ headrace_storage_filesystem }}
    __headrace_storage_package: "{{ __headrace_storage_tools[headrace_storage_filesystem] }}"

- name: Format the disk if it is empty
  ansible.builtin.command:
    argv:
      - "mkfs.{{ headrace_storage_filesystem }}"
      - "{{ __headrace_storage_disk }}"
  changed_when: true
  when: __headrace_storage_disk_types | length == 0

- name: Derive the name of the mount unit
  ansible.builtin.command:
    argv: [systemd-escape, --path, --suffix=mount, "{{ headrace_storage_mount }}"]
  register: __headrace_storage_unit
  changed_when: false
  check_mode: false

- name: Write the mount unit
  ansible.builtin.template:
    src: data.mount.j2
    dest: /etc/systemd/system/{{ __headrace_storage_unit.stdout }}
    owner: root
    group: root
    mode: "0644"

- name: Enable and start the mount unit
  ansible.builtin.systemd_service:
    name: "{{ __headrace_storage_unit.stdout }}"
    daemon_reload: true
    enabled: true
    state: started
  when: not ansible_check_mode
