---
- name: Locate the secrets on the control node
  # A relative path starts at the working directory, unless it exists next to the playbook.
  ansible.builtin.set_fact:
    __headrace_secrets_path: >-
      {{ [playbook_dir if [playbook_dir, __headrace_secrets_setting] | path_join is exists
          else '.' | realpath, __headrace_secrets_setting | expanduser] | path_join }}
    __headrace_secrets_ca_path: >-
      {{ [playbook_dir if [playbook_dir, __headrace_secrets_ca_setting] | path_join is exists
          else '.' | realpath, __headrace_secrets_ca_setting | expanduser] | path_join }}
  run_once: true

- name: Read the CA certificate and superuser credentials of every broker
  # Includes hosts outside --limit, because a new node knows nothing about its cluster. The user
  # list reveals a superuser that was created without Ansible.
  ansible.builtin.shell:
    cmd: |
      set -e
      for file in {{ headrace_tls_directory | default('/etc/headrace/tls') | quote }}/ca.crt \
          {{ headrace_secrets_client_file | quote }}; do
        test ! -e "$file" || { cat "$file"; echo; }
      done
      if [ ! -e "$file" ] && [ -d /run/headrace ]; then
        users=$(headrace user list --timeout=5) || exit 0
        for user in $users; do echo "user=$user"; done
      fi
  loop: "{{ groups[headrace_secrets_group] }}"
  delegate_to: "{{ item }}"
  register: __headrace_secrets_nodes
  changed_when: false
  failed_when: false
  check_mode: false
  no_log: true
  ignore_unreachable: true
  # With run_once or any_errors_fatal, even an ignored unreachable host would end the play.
  any_errors_fatal: false
  when:
    - inventory_hostname == ansible_play_batch | first
    - item in ansible_play_hosts or item not in ansible_play_hosts_all

- name: Compare them with the secrets on the control node
  ansible.builtin.command:
    argv: ["{{ ansible_playbook_python }}", "{{ role_path }}/files/compare.py"]
    stdin: >-
      {{ {'required': __headrace_secrets_compared,
          'replace': headrace_secrets_replace,
          'hosts': groups[headrace_secrets_group],
          'nodes': __headrace_secrets_reached | items2dict(key_name='item', value_name='stdout'),
          'ca_directory': __headrace_secrets_ca_path,
          'ca': lookup('ansible.builtin.file', __headrace_secrets_ca)
                if 'ca' in __headrace_secrets_compared and __headrace_secrets_ca is file else none,
          'ca_key': lookup('ansible.builtin.file', __headrace_secrets_key)
                if 'ca' in __headrace_secrets_compared and __headrace_secrets_key is file else none,
          'user': __headrace_secrets_user,
          'password': __headrace_secrets_password if 'password' in headrace_secrets_required else '',
          'password_file': none if __headrace_secrets_inventory_password else __headrace_secrets_file}
         | to_json }}
  register: __headrace_secrets_problems
  changed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  no_log: true
  run_once: true

- name: Fail if the secrets are missing or belong to another cluster
  ansible.builtin.fail:
    msg: "{{ __headrace_secrets_problems.stdout }}"
  when: __headrace_secrets_problems.stdout != ''
  run_once: true

- name: Record which secrets are verified
  ansible.builtin.set_fact:
    __headrace_secrets_verified: "{{ headrace_secrets_required }}"
  run_once: true
