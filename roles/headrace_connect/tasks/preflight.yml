---
- name: Inspect the Connect host
  ansible.builtin.script:
    cmd: preflight.sh {{ headrace_connect_port | int }}
    # Ansible's temporary directory may be mounted noexec.
    executable: /bin/sh
  register: __headrace_connect_inspected
  changed_when: false
  check_mode: false

- name: Check the address of the REST port
  ansible.builtin.command:
    argv:
      - "{{ ansible_facts['python']['executable'] | default('python3') }}"
      - "-"
      - "{{ headrace_advertised_address }}"
      - "{{ headrace_connect_port | string }}"
      - headrace-connect
    stdin: "{{ lookup('ansible.builtin.file', 'listen.py') }}"
  register: __headrace_connect_listener
  changed_when: false
  failed_when: false
  check_mode: false
  when: headrace_advertised_address is defined and 'listeners' not in headrace_connect_properties

- name: Warn about the Connect host
  ansible.builtin.debug:
    msg: "WARNING: {{ item }}"
  loop: "{{ __headrace_connect_inspected.stdout | regex_findall('^warning: ([^\\r\\n]*)', multiline=true) }}"

- name: Verify the requirements of the Connect host
  ansible.builtin.assert:
    that: __headrace_connect_problems | length == 0
    fail_msg: "{{ __headrace_connect_problems }}"
    quiet: true
  vars:
    __headrace_connect_problems: >-
      {{ __headrace_connect_inspected.stdout | regex_findall('^error: ([^\r\n]*)', multiline=true)
         + ([__headrace_connect_listener.stderr
             ~ '; check headrace_advertised_address and headrace_connect_port']
            if __headrace_connect_listener.rc | default(0) != 0 else []) }}
