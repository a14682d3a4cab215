---
# Upgrades a cluster one node at a time, observing the first node as a canary. If a node fails to
# start, it is rolled back to its previous package and the run stops. Rerun to resume.
# Set the new package in the inventory first.

- name: Upgrade, with the first node as a canary
  ansible.builtin.import_playbook: site.yml
  vars:
    headrace_roll_bake_seconds: "{{ headrace_upgrade_bake_seconds | default(300) }}"
