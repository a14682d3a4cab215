---
# Permanently deletes a cluster's package, data and configuration, and reverts kernel tuning. The
# machines remain; remove provisioned ones with `make down` or `pulumi destroy`.
#
#   ansible-playbook ansible/destroy.yml -e headrace_remove_confirm=CLUSTER_NAME

- name: Restore the original kernel settings
  hosts: headrace
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles:
    - role: headrace_ansible
      tags: [always]
  tasks:
    - name: Require all hosts before changing any
      ansible.builtin.ping:

    - name: Revert the tuner's changes
      # If the CLI is missing, an earlier run already reverted them.
      ansible.builtin.shell:
        cmd: command -v headrace >/dev/null || exit 0; headrace tune undo
      register: __headrace_destroy_undo
      changed_when: __headrace_destroy_undo.stdout is match('/')
      when: headrace_remove_confirm | default('') == headrace_cluster_name

- name: Remove Headrace and its data
  ansible.builtin.import_playbook: remove.yml
  vars:
    headrace_remove_data: true
