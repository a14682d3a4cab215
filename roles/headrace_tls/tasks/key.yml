---
# Registers __headrace_tls_request for __headrace_tls_key and __headrace_tls_request_names.

- name: Create a signing request, generating the key if needed
  ansible.builtin.command:
    argv: >-
      {{ ['headrace', 'security', 'request', '--key', headrace_tls_directory ~ '/' ~ __headrace_tls_key,
          '--format=json'] + __headrace_tls_request_names }}
  register: __headrace_tls_request
  changed_when: false
  failed_when: __headrace_tls_request.rc != 0 and 'No such command' not in __headrace_tls_request.stderr

- name: Fail if the installed version does not support TLS
  ansible.builtin.fail:
    msg: >-
      the installed version does not support TLS; upgrade first by running site.yml with
      headrace_security=false, then enable security
  when: __headrace_tls_request.rc != 0
