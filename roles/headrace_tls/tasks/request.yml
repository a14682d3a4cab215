---
- name: Locate the certificate directory
  ansible.builtin.include_role:
    name: headrace_secrets
  vars:
    headrace_secrets_required: [ca]
  when: "'ca' not in __headrace_secrets_verified | default([])"

- name: Report the request
  ansible.builtin.debug:
    msg: >-
      {{ __headrace_secrets_ca_path }}/{{ inventory_hostname }}.csr is for
      {{ __headrace_tls_all_names | join(', ') }}. Have it signed for server and client
      authentication, and save the answer beside it as {{ inventory_hostname }}.crt

- name: Create the request
  when: not ansible_check_mode
  block:
    - name: Prepare the directory
      ansible.builtin.import_tasks: directory.yml

    - name: Request a certificate
      # The key is kept until its certificate is installed, so earlier requests stay valid.
      ansible.builtin.import_tasks: key.yml
      vars:
        __headrace_tls_key: "{{ 'node.key' if headrace_tls_keep_key | bool else 'next.key' }}"
        __headrace_tls_request_names: "{{ __headrace_tls_all_names }}"

    - name: Create the certificate directory on the control node
      ansible.builtin.file:
        path: "{{ __headrace_secrets_ca_path }}"
        state: directory
        mode: "0700"
      delegate_to: localhost
      become: false
      when: __headrace_secrets_ca_path is not directory

    - name: Save the request on the control node
      ansible.builtin.copy:
        content: "{{ (__headrace_tls_request.stdout | from_json).request }}"
        dest: "{{ __headrace_secrets_ca_path }}/{{ inventory_hostname }}.csr"
        mode: "0644"
      delegate_to: localhost
      become: false
