---
# Brings a cluster to another release while clients go on. The first node is watched for a while
# before the second one's turn; a node that does not come up with the new package gets its former
# one back, and the run ends. Run it again to go on.
#
#   ansible-playbook ansible/roll-upgrade.yml -e headrace_package_file=dist/headrace_0.3.0_amd64.deb

- name: Upgrade, with the first node as a canary
  ansible.builtin.import_playbook: site.yml
  vars:
    headrace_roll_bake_seconds: "{{ headrace_upgrade_bake_seconds | default(300) }}"
