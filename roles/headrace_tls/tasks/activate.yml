---
- name: Install the node's certificate and key
  # One command, so that an interrupted run leaves a matching pair.
  ansible.builtin.shell:
    cmd: |
      set -e
      key={{ 'node.key' if __headrace_tls_change.key == 'node.key' else 'next.key' }}
      cat >next.crt
      chown root:headrace next.crt $key
      chmod 0644 next.crt
      chmod 0640 $key
      sync next.crt $key
      test $key = node.key || mv $key node.key
      mv next.crt node.crt
    stdin: "{{ __headrace_tls_certificate }}"
    stdin_add_newline: false
    chdir: "{{ headrace_tls_directory }}"
  changed_when: true
