---
# Stripes multiple disks into a RAID 0 array; replication across hosts provides the redundancy. A
# single disk is used directly.

- name: Find the disks
  ansible.builtin.shell:
    cmd: |
      for each in {{ headrace_storage_devices | join(' ') }}; do
        if test -b "$each"; then realpath "$each"; fi
      done
  register: __headrace_storage_disks
  changed_when: false
  check_mode: false

- name: Fail if no disk was found
  ansible.builtin.assert:
    that: __headrace_storage_members | length > 0
    fail_msg: >-
      headrace_data_devices: no block device on this host matches
      {{ headrace_storage_devices | join(', ') }}
    quiet: true

- name: Use a single disk directly
  ansible.builtin.set_fact:
    __headrace_storage_disk: "{{ __headrace_storage_members[0] }}"
  when: __headrace_storage_members | length == 1

- name: Set up RAID 0
  when: __headrace_storage_members | length > 1
  block:
    - name: Check whether the array exists
      ansible.builtin.shell:
        cmd: |
          test -b {{ __headrace_storage_stripe }} && echo exists && exit
          for disk in {{ __headrace_storage_members | join(' ') }}; do
            wipefs --no-act --noheadings --output TYPE "$disk"
          done
      register: __headrace_storage_array_state
      changed_when: false
      check_mode: false

    - name: Fail if the disks are not empty
      ansible.builtin.assert:
        that: __headrace_storage_array_state.stdout_lines | difference(['exists']) | length == 0
        fail_msg: >-
          {{ __headrace_storage_members | join(', ') }} (headrace_data_devices) are not empty: they
          hold {{ __headrace_storage_array_state.stdout_lines | unique | join(', ') }}. To erase the disks,
          run wipefs --all on them
        quiet: true

    - name: Install mdadm
      ansible.builtin.include_tasks: install_tool.yml
      when: "'exists' not in __headrace_storage_array_state.stdout_lines"
      vars:
        __headrace_storage_program: mdadm
        __headrace_storage_package: mdadm

    - name: Create the array
      # With --homehost=any, the array is still found after the host is renamed.
      ansible.builtin.shell:
        cmd: |
          set -e
          mdadm --create {{ __headrace_storage_stripe }} --name=headrace --homehost=any --metadata=1.2 \
            --level=0 --raid-devices={{ __headrace_storage_members | length }} --run \
            {{ __headrace_storage_members | join(' ') }}
          test -d /etc/mdadm && file=/etc/mdadm/mdadm.conf || file=/etc/mdadm.conf
          mdadm --detail --brief {{ __headrace_storage_stripe }} >>"$file"
          udevadm settle
      changed_when: true
      when: not ansible_check_mode and 'exists' not in __headrace_storage_array_state.stdout_lines

    - name: Use the array as the data disk
      ansible.builtin.set_fact:
        __headrace_storage_disk: "{{ __headrace_storage_stripe }}"
