---
# Registers __headrace_tls_request for __headrace_tls_key and __headrace_tls_request_names.

- name: Create a signing request, generating the key if needed
  ansible.builtin.command:
    argv: >-
      {{ ['headrace', 'security', 'csr', '--key', headrace_tls_directory ~ '/' ~ __headrace_tls_key,
          '--format=json'] + __headrace_tls_request_names }}
  register: __headrace_tls_request
  changed_when: false
