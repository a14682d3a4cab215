---
- name: Check for untuned settings
  ansible.builtin.command:
    cmd: headrace tune --from-config --check --format json
  register: __headrace_tune_check
  changed_when: false
  # Exit status 1 only means that some settings are not tuned.
  failed_when: __headrace_tune_check.rc not in [0, 1]
  check_mode: false

- name: Enable and run the tuner service
  ansible.builtin.systemd_service:
    name: headrace-tuner.service
    enabled: true
    state: "{{ 'restarted' if __headrace_tune_pending | length > 0 else 'started' }}"
  register: __headrace_tune_unit
  # Failures are reported below from the tuner's report, which has more detail than systemd.
  failed_when: false
  vars:
    __headrace_tune_report: "{{ __headrace_tune_check.stdout }}"

- name: Read the tuner report
  ansible.builtin.command:
    cmd: cat {{ headrace_tune_report_file }}
  register: __headrace_tune_file
  changed_when: false
  failed_when: false
  when: not ansible_check_mode

- name: Fail if settings remain untuned
  ansible.builtin.assert:
    that:
      - __headrace_tune_file.rc == 0
      - __headrace_tune_pending | length == 0
    fail_msg: >-
      {{ 'not tuned: ' ~ (__headrace_tune_pending | join(', '))
         ~ '; see `headrace tune --from-config --check` on the host, or list them in
         headrace_accept_untuned'
         if __headrace_tune_file.rc == 0
         else 'headrace-tuner.service wrote no report: ' ~ (__headrace_tune_unit.msg | default('')) }}
    quiet: true
  when: not ansible_check_mode
  vars:
    __headrace_tune_report: "{{ __headrace_tune_file.stdout | default('') }}"
