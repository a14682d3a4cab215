---
# Sets __headrace_roll_holder, which is empty if the cluster still has 0.1.0 nodes and therefore no
# restart permits. The holder name includes the process ID, so that a later run can detect and
# release a stale permit.

- name: Build the permit holder name
  # The shell's parent is a worker that ends with this task; the worker's parent is the playbook.
  ansible.builtin.set_fact:
    __headrace_roll_run: "{{ lookup('ansible.builtin.pipe', __headrace_roll_script) }}"
  vars:
    __headrace_roll_script: |
      pid=$(sed -n 's/^PPid://p' /proc/$PPID/status 2>/dev/null || ps -o ppid= -p $PPID)
      echo "$(id -un)@$(uname -n), run" $pid

- name: Get the current restart permit
  ansible.builtin.uri:
    url: "{{ headrace_roll_admin_url }}/v1/restart_permit"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    status_code: [200, 404, 405]
  register: __headrace_roll_permit

- name: Check whether a permit holder on this control node is still running
  ansible.builtin.shell: # noqa: command-instead-of-shell - kill is a shell builtin
    cmd: kill -0 {{ __headrace_roll_permit.json.holder | regex_replace('^.*run ', '') | quote }}
  register: __headrace_roll_holder_process
  delegate_to: localhost
  become: false
  changed_when: false
  failed_when: false
  when: >-
    (__headrace_roll_permit.json | default({}, true)).holder | default('')
    is match((__headrace_roll_run | regex_replace('run .*$', 'run ')) | regex_escape)

- name: Release the stale restart permit
  ansible.builtin.uri:
    url: >-
      {{ headrace_roll_admin_url }}/v1/restart_permit?holder={{ __headrace_roll_permit.json.holder
         | urlencode }}
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    method: DELETE
    status_code: 204
  changed_when: true
  when: __headrace_roll_holder_process.rc | default(0) != 0

- name: Request the restart permit
  ansible.builtin.uri:
    url: "{{ headrace_roll_admin_url }}/v1/restart_permit"
    unix_socket: "{{ headrace_roll_admin_socket }}"
    use_proxy: false
    method: PUT
    body_format: json
    body:
      holder: "{{ __headrace_roll_run }}"
      seconds: "{{ __headrace_roll_permit_seconds | int }}"
    status_code: [200, 409]
  register: __headrace_roll_acquire
  changed_when: false
  when: __headrace_roll_permit.status == 200

- name: Fail if another rolling restart is in progress
  ansible.builtin.assert:
    that: __headrace_roll_no_permits or __headrace_roll_acquire.status == 200
    fail_msg: >-
      {{ __headrace_roll_acquire.json.message | default('') }}. If that run has ended, run
      `headrace cluster restart-permit --release` on a node
    quiet: true
  when: __headrace_roll_acquire is not skipped
  vars: &permit_support
    # Restart permits require a higher feature level than the cluster has.
    __headrace_roll_no_permits: >-
      {{ 'once all nodes run' in __headrace_roll_acquire.json.message | default('') }}

- name: Record the permit holder for all hosts
  ansible.builtin.set_fact:
    __headrace_roll_holder: >-
      {{ '' if __headrace_roll_acquire is skipped or __headrace_roll_no_permits
         else __headrace_roll_run }}
  vars: *permit_support
