---
- name: Compare the installed version with the target version
  # Prints both if the target is older or unknown.
  ansible.builtin.shell: # noqa: command-instead-of-module risky-shell-pipe
    cmd: |
      test -e /usr/bin/headrace || exit 0
      target={{ __headrace_install_version | quote }}
      installed=$(dpkg-query --show --showformat='${Version}' headrace ||
        rpm --query --queryformat '%{VERSION}' headrace) || exit 0
      printf '%s\n' "${installed%-*}" "$target" | sort --version-sort --check=quiet ||
        echo "from $installed to ${target:-an unknown version}"
  register: __headrace_install_downgrade
  changed_when: false
  check_mode: false
  when: __headrace_install_from_repository | bool or __headrace_install_local_file is file
  vars:
    __headrace_install_version: >-
      {{ headrace_install_package_version if __headrace_install_from_repository | bool
         else lookup('ansible.builtin.pipe',
                     [ansible_playbook_python, role_path ~ '/files/version.py', __headrace_install_local_file]
                     | map('quote') | join(' ')) }}

- name: Refuse a downgrade that was not requested
  ansible.builtin.fail:
    msg: >-
      This would downgrade Headrace {{ __headrace_install_downgrade.stdout }}. Update the package in
      the inventory, or pass -e headrace_allow_downgrade=true. A cluster that has raised its feature
      level rejects older nodes
  when:
    - __headrace_install_downgrade.stdout | default('') != ''
    - not headrace_install_allow_downgrade | bool
