---
# Gives every node a new key and certificate, without a restart. site.yml does the same for
# certificates that are close to expiry. With headrace_certificate_directory, it installs the files
# in that directory; request-certificates.yml creates new keys for them.

- name: Check the control node and reach the hosts
  hosts: headrace
  gather_facts: false
  roles:
    - role: headrace_ansible
      tags: [always]
  tasks:
    - name: Continue without the hosts that are down
      # They make the run fail at its end.
      ansible.builtin.ping:
      tags: [always]

- name: Renew the nodes' certificates
  hosts: headrace
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles:
    - role: headrace_tls
      headrace_tls_renew: true
  tasks:
    - name: Finish replacing the certificates
      ansible.builtin.include_role:
        name: headrace_tls
        tasks_from: finish
      when: __headrace_tls_unfinished | default(false)
