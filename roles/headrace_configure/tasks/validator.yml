---
# Sets __headrace_configure_program, the command that validates the configuration. If an upgrade is
# pending, use the new package, because the installed version may not know every setting.

- name: Unpack the pending package
  ansible.builtin.shell:
    cmd: |
      set -eo pipefail
      test -e wanted && ! cmp -s wanted installed || exit 0
      rm -rf unpacked
      mkdir unpacked
      read -r _ file <wanted
      case $file in
        *.deb) dpkg-deb --extract "$file" unpacked ;;
        *) rpm2archive - <"$file" | tar --extract --gzip --directory unpacked ;;
      esac
      echo unpacked
    executable: /bin/bash
    chdir: "{{ headrace_configure_package_directory }}"
    removes: "{{ headrace_configure_package_directory }}"
  register: __headrace_configure_unpacked
  changed_when: false

- name: Set the validation command
  ansible.builtin.set_fact:
    __headrace_configure_program: >-
      {{ headrace_configure_package_directory ~ '/unpacked/opt/headrace/python/bin/python3 -I -m headrace'
         if __headrace_configure_unpacked.stdout | default('') == 'unpacked' else 'headrace' }}
