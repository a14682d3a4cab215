---
- name: Read the canary's crashes and errors
  # systemd restarts a killed broker, and logs that only as a warning.
  ansible.builtin.shell: # noqa: command-instead-of-module - read-only query
    cmd: |
      set -e
      show() { TZ=UTC systemctl show --value --property="$1" headrace.service; }
      uptime=$(($(date +%s) - $(date --date="$(show ActiveEnterTimestamp)" +%s)))
      if [ "$(show NRestarts) $(show ActiveState)" != "0 active" ] ||
        [ $uptime -lt {{ __headrace_roll_seconds }} ]; then echo the broker crashed or was stopped; fi
      journalctl --unit=headrace.service --priority=err --since=-{{ __headrace_roll_seconds }}s \
        --no-pager --output=cat --quiet
  register: __headrace_roll_errors
  changed_when: false

- name: Abort the upgrade if the canary crashed or logged errors
  ansible.builtin.assert:
    that: __headrace_roll_errors.stdout | length == 0
    fail_msg: >-
      {{ inventory_hostname }} failed after its upgrade:
      {{ __headrace_roll_errors.stdout_lines[:5] | join('; ') }}. The remaining nodes were not
      touched. To roll back, run site.yml with the previous package and
      -e headrace_allow_downgrade=true. To accept the package, delete
      {{ __headrace_roll_canary_file }} on this host and run site.yml
    quiet: true
