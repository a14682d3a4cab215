---
- name: See whether the package is there
  ansible.builtin.stat:
    path: /usr/bin/headrace
  register: __headrace_tls_program

- name: Give the node its certificate
  # Check mode has nothing to show: what is asked for needs the key that would be made.
  when:
    - __headrace_tls_program.stat.exists
    - not ansible_check_mode
  block:
    - name: See whether the installed program knows certificates
      ansible.builtin.command:
        cmd: headrace security request --help
      register: __headrace_tls_known
      changed_when: false
      failed_when: false

    - name: Refuse to secure a version that cannot be
      ansible.builtin.assert:
        that: __headrace_tls_known.rc == 0
        fail_msg: >-
          the version that runs here knows no certificates: run site.yml once with
          headrace_security false, which upgrades it, and then again
        quiet: true

    - name: Make the folder for certificate and key
      ansible.builtin.file:
        path: "{{ headrace_tls_directory }}"
        state: directory
        owner: root
        group: headrace
        mode: "0750"

    - name: Make the node's key, if it has none
      ansible.builtin.command:
        argv: >-
          {{ ['headrace', 'security', 'request', '--key', headrace_tls_directory ~ '/node.key',
              '--format=json'] + headrace_tls_names }}
      register: __headrace_tls_request
      changed_when: false

    - name: Let the broker read it
      ansible.builtin.file:
        path: "{{ headrace_tls_directory }}/node.key"
        owner: root
        group: headrace
        mode: "0640"

    - name: Look at the certificate that the node has
      ansible.builtin.command:
        cmd: cat {{ (headrace_tls_directory ~ '/node.crt') | quote }}
      register: __headrace_tls_present
      changed_when: false
      failed_when: false

    - name: Make the cluster's authority here, if it has none
      ansible.builtin.command:
        argv:
          - "{{ ansible_playbook_python }}"
          - "{{ role_path }}/files/authority.py"
          - make
          - "{{ headrace_tls_authority_directory }}"
          - "{{ headrace_cluster_name }}"
        creates: "{{ headrace_tls_authority_directory }}/ca.crt"
      register: __headrace_tls_authority
      changed_when: "' exists' not in __headrace_tls_authority.msg"
      delegate_to: localhost
      become: false
      run_once: true

    - name: Sign the certificate here, if it is due
      ansible.builtin.command:
        argv:
          - "{{ ansible_playbook_python }}"
          - "{{ role_path }}/files/authority.py"
          - sign
        stdin: >-
          {{ {'ca': lookup('ansible.builtin.file', headrace_tls_authority_directory ~ '/ca.crt'),
              'ca_key': lookup('ansible.builtin.file',
                               headrace_tls_authority_directory ~ '/ca.key'),
              'request': (__headrace_tls_request.stdout | from_json).request,
              'present': __headrace_tls_present.stdout,
              'names': headrace_tls_names,
              'cluster': headrace_cluster_name,
              'node': true,
              'days': headrace_tls_valid_days | int,
              'renew': headrace_tls_renew | bool} | to_json }}
      register: __headrace_tls_signed
      changed_when: false
      delegate_to: localhost
      become: false
      # The authority's key is in there.
      no_log: true

    - name: Put the certificate and its authority in place
      # The broker takes them up within seconds, once certificate and key fit together.
      ansible.builtin.copy:
        content: "{{ item.content }}"
        dest: "{{ headrace_tls_directory }}/{{ item.name }}"
        owner: root
        group: headrace
        mode: "0644"
      loop:
        - name: ca.crt
          content: "{{ (__headrace_tls_signed.stdout | from_json).ca }}"
        - name: node.crt
          content: "{{ (__headrace_tls_signed.stdout | from_json).certificate }}"
      loop_control:
        label: "{{ item.name }}"
