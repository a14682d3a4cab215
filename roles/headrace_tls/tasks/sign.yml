---
- name: Delete the unused key of an interrupted run
  ansible.builtin.file:
    path: "{{ headrace_tls_directory }}/next.key"
    state: absent

- name: Request a certificate
  ansible.builtin.import_tasks: key.yml
  vars:
    __headrace_tls_key: "{{ __headrace_tls_change.key }}"
    __headrace_tls_request_names: "{{ __headrace_tls_change.names }}"

- name: Sign the certificate
  ansible.builtin.command:
    argv: ["{{ ansible_playbook_python }}", "{{ role_path }}/files/authority.py", sign]
    stdin: >-
      {{ {'ca': lookup('ansible.builtin.file', __headrace_tls_ca_file),
          'ca_key': lookup('ansible.builtin.file', __headrace_secrets_ca_path ~ '/ca.key'),
          'request': (__headrace_tls_request.stdout | from_json).request,
          'present': '',
          'names': __headrace_tls_change.names,
          'cluster': headrace_cluster_name,
          'node': true,
          'days': headrace_tls_valid_days | int} | to_json }}
  register: __headrace_tls_signed
  changed_when: false
  delegate_to: localhost
  become: false
  # stdin contains the CA key.
  no_log: true

- name: Verify the certificate
  ansible.builtin.command:
    argv: ["{{ ansible_playbook_python }}", "{{ role_path }}/files/chains.py"]
    stdin: "{{ __headrace_tls_signed.stdout }}"
  changed_when: false
  delegate_to: localhost
  become: false

- name: Activate the certificate
  ansible.builtin.import_tasks: activate.yml
  vars:
    __headrace_tls_certificate: "{{ (__headrace_tls_signed.stdout | from_json).certificate }}"
