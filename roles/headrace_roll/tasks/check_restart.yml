---
# Sets __headrace_roll_active and __headrace_roll_reasons from the node's state, regardless of which
# tasks reported a change.

- name: Compare the running broker with its package and configuration
  # Prints the unit's state, then one finding per line. systemd 249 has no --timestamp=unix.
  ansible.builtin.shell: # noqa: command-instead-of-module - read-only query
    cmd: |
      set -e
      show() { TZ=UTC systemctl show --value --property="$1" headrace.service; }
      state=$(show ActiveState)
      echo "$state"
      packages={{ headrace_roll_package_directory | quote }}
      canary={{ __headrace_roll_canary_file | quote }}
      target={{ __headrace_install_target | default('') | quote }}
      if test -e "$canary" && grep -qxF "${target:-$(cat "$packages/installed")}" "$canary"; then
        echo bake "$(tail -1 "$canary")"
      fi
      test "$state" = active || exit 0
      started=$(date --date="$(show ActiveEnterTimestamp)" +%s%N)
      differs() { test -e "$1" && ! cmp -s "$1" "$2"; }
      newer() { test -e "$1" && test "$(date --reference="$1" +%s%N)" -gt "$started"; }
      config={{ headrace_roll_config_file | quote }}
      if differs "$packages/wanted" "$packages/installed"; then echo staged package; fi
      if differs {{ headrace_roll_staged_file | quote }} "$config"; then echo staged configuration; fi
      if grep -qsxF "$target" "$packages/wanted"; then echo staged as planned; fi
      if newer "$config"; then echo the configuration is newer than the process; fi
      if newer "$packages/installed"; then echo the package is newer than the process; fi
      if test -e {{ headrace_roll_mark | quote }}; then echo an earlier restart was interrupted; fi
  register: __headrace_roll_state
  changed_when: false
  check_mode: false

- name: Decide whether a restart is needed
  ansible.builtin.set_fact:
    __headrace_roll_active: "{{ __headrace_roll_lines[0] == 'active' }}"
    __headrace_roll_package_differs: "{{ __headrace_roll_new_package }}"
    __headrace_roll_config_differs: "{{ __headrace_roll_new_config }}"
    __headrace_roll_reasons: >-
      {{ (['the package differs'] if __headrace_roll_new_package else [])
         + (['the configuration differs'] if __headrace_roll_new_config else [])
         + __headrace_roll_lines[1:] | reject('match', 'staged|bake')
         + (['restart requested'] if headrace_roll_force | bool else []) }}
    __headrace_roll_owed_seconds: >-
      {{ __headrace_roll_lines | select('match', 'bake') | first | default('0') | split | last | int
         if __headrace_roll_new_package
            or not __headrace_install_needed | default(headrace_roll_force) | bool else 0 }}
  vars:
    __headrace_roll_lines: "{{ __headrace_roll_state.stdout_lines }}"
    # A staged package may have been rejected since, so a plain restart never installs it.
    __headrace_roll_new_package: >-
      {{ __headrace_install_needed and (ansible_check_mode or 'staged as planned' in __headrace_roll_lines)
         if __headrace_install_needed is defined
         else 'staged package' in __headrace_roll_lines and not headrace_roll_force | bool }}
    # A configuration that was staged with a package may be valid only for that package.
    __headrace_roll_new_config: >-
      {{ 'differs' in __headrace_configure_preview.stdout_lines
         if __headrace_configure_preview.stdout_lines is defined
         else 'staged configuration' in __headrace_roll_lines
              and (__headrace_roll_new_package or 'staged package' not in __headrace_roll_lines) }}
