---
- name: Combine multiple data disks
  ansible.builtin.include_tasks: raid.yml
  when: headrace_storage_devices | length > 0

- name: Prepare the data disk
  when: __headrace_storage_disk | length > 0
  block:
    - name: Inspect the mount point and the device
      ansible.builtin.shell:
        cmd: |
          findmnt --noheadings --output SOURCE --mountpoint {{ headrace_storage_mount | quote }} ||
            echo
          test -b {{ __headrace_storage_disk | quote }} &&
            realpath {{ __headrace_storage_disk | quote }} || echo
      register: __headrace_storage_state
      changed_when: false
      check_mode: false

    - name: Verify that the device exists and the mount point is available
      ansible.builtin.assert:
        that:
          - __headrace_storage_realpath != ''
          - __headrace_storage_source in ['', __headrace_storage_realpath]
        fail_msg: >-
          {{ __headrace_storage_disk ~ ' (headrace_data_device) is not a block device on this host'
             if __headrace_storage_realpath == ''
             else headrace_storage_mount ~ ' is mounted from ' ~ __headrace_storage_source
                  ~ ', not from ' ~ __headrace_storage_disk ~ ' (headrace_data_device)' }}
        quiet: true

    - name: Mount the data disk
      ansible.builtin.include_tasks: mount.yml
      when: not (__headrace_storage_is_mounted | bool)

    - name: Grow the file system to the size of the disk
      ansible.builtin.shell:
        cmd: |
          case $(findmnt --noheadings --output FSTYPE --mountpoint "$MOUNT") in
            xfs) xfs_growfs "$MOUNT" ;;
            ext4) resize2fs {{ __headrace_storage_disk | quote }} 2>&1 ;;
          esac
      environment:
        MOUNT: "{{ headrace_storage_mount }}"
      register: __headrace_storage_grown
      changed_when: >-
        'data blocks changed' in __headrace_storage_grown.stdout
        or 'on-line resizing required' in __headrace_storage_grown.stdout
      when: not ansible_check_mode
