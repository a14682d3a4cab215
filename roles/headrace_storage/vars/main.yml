---
__headrace_storage_tools: {xfs: xfsprogs, ext4: e2fsprogs}
__headrace_storage_stripe: /dev/md/headrace
# Several globs may match the same disk.
__headrace_storage_members: "{{ __headrace_storage_disks.stdout_lines | unique | sort }}"
__headrace_storage_disk: "{{ headrace_storage_device }}"
# The device that is currently mounted, and the configured device with symlinks resolved.
__headrace_storage_source: "{{ __headrace_storage_state.stdout_lines[0] | default('') }}"
__headrace_storage_realpath: "{{ __headrace_storage_state.stdout_lines[1] | default('') }}"
__headrace_storage_is_mounted: >-
  {{ __headrace_storage_realpath != '' and __headrace_storage_source == __headrace_storage_realpath }}
# A disk without signatures is considered empty.
__headrace_storage_disk_types: "{{ __headrace_storage_signatures.stdout_lines | default([]) }}"
