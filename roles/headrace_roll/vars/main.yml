---
__headrace_roll_api: {url: "{{ headrace_roll_admin_url }}", socket: "{{ headrace_roll_admin_socket }}"}
# Permit lifetime: longer than the slowest possible restart of one node.
__headrace_roll_permit_seconds: >-
  {{ 2 * headrace_roll_health_timeout_seconds | int + headrace_roll_drain_timeout_seconds | int
     + headrace_roll_ready_timeout_seconds | int + headrace_roll_bake_seconds | int + 60
     + (2 * headrace_roll_patch_timeout_seconds | int if headrace_roll_patch | bool else 0) }}
# Empty unless this run holds the permit.
__headrace_roll_holder: "{{ __headrace_roll_permit.holder | default('') }}"
__headrace_roll_hosts: "{{ ansible_play_hosts | map('extract', hostvars) }}"
__headrace_roll_lost_hosts: "{{ ansible_play_hosts_all | difference(ansible_play_hosts) }}"
# Names a package that has not passed its bake time, and that time.
__headrace_roll_canary_file: "{{ headrace_roll_package_directory }}/canary"
