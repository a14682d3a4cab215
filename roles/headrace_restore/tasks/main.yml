---
- name: Restore the cluster through one node
  run_once: true
  block:
    - name: Require the URL of the backup
      ansible.builtin.assert:
        that: headrace_restore_from | default('', true) | trim != ''
        fail_msg: headrace_restore_from is empty; set it to the storage URL of the lost cluster
        quiet: true

    - name: Plan the restore
      ansible.builtin.command:
        argv: "{{ __headrace_restore_command + ['--dry-run'] }}"
      register: __headrace_restore_plan
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Stop if the cluster refuses the restore
      ansible.builtin.assert:
        that: __headrace_restore_plan.rc == 0
        fail_msg: >-
          Nothing was changed: {{ __headrace_restore_error
          | replace('--cluster-id', 'headrace_restore_cluster_id')
          | replace('--skip-damaged', 'headrace_restore_skip_damaged=true') }}{{
          '. Prepare empty hosts with: site.yml --skip-tags cluster,verify,connect'
          if 'needs an empty cluster' in __headrace_restore_error else '' }}
        quiet: true
      vars:
        __headrace_restore_error: >-
          {{ __headrace_restore_plan.stderr | default('', true) or __headrace_restore_plan.msg }}

    - name: Probe this cluster's own bucket and set it
      # Otherwise tiered topics would have to fit on the disks.
      ansible.builtin.command:
        argv: >-
          {{ ['headrace', 'storage', 'set', headrace_restore_storage_url, '--format=json']
             + (['--dry-run'] if ansible_check_mode else []) }}
      register: __headrace_restore_bucket
      changed_when: >-
        __headrace_restore_bucket.rc == 0
        and (__headrace_restore_bucket.stdout | from_json).url
            != (__headrace_restore_bucket.stdout | from_json).previous_url
      check_mode: false
      when: headrace_restore_storage_url != ''

    - name: List the topics that exist already
      ansible.builtin.command:
        argv: [headrace, storage, status, --format=json]
      register: __headrace_restore_before
      changed_when: false
      check_mode: false

    - name: Start or resume the restore
      ansible.builtin.command:
        argv: "{{ __headrace_restore_command + ['--no-wait'] }}"
      register: __headrace_restore_started
      # The report shows whether anything changed, in check mode too.
      changed_when: false
      when: not ansible_check_mode

    - name: Wait until all records are restored (see `headrace storage status`)
      ansible.builtin.command:
        argv: [headrace, storage, status, --format=json]
      register: __headrace_restore_status
      until: &finished >-
        __headrace_restore_status.stdout is match('{') and not __headrace_restore_pending
      retries: "{{ headrace_restore_timeout_seconds | int // 5 + 1 }}"
      delay: 5
      changed_when: false
      ignore_errors: true
      when: not ansible_check_mode

    - name: Fail if the restore has not finished
      ansible.builtin.assert:
        that: *finished
        fail_msg: >-
          The restore has not finished after {{ headrace_restore_timeout_seconds }} s
          (headrace_restore_timeout_seconds). It continues in the cluster; rerun this playbook to
          wait for it. {{ __headrace_restore_pending | items2dict('name', 'error')
          if __headrace_restore_status.stdout is match('{') else __headrace_restore_status.stderr }}
        quiet: true
      when: not ansible_check_mode

    - name: Report the restore
      ansible.builtin.debug:
        msg: "{{ lookup('ansible.builtin.template', 'report.txt.j2').splitlines() }}"
      changed_when: >-
        __headrace_restore_report.topics | map(attribute='name')
        | difference((__headrace_restore_before.stdout | from_json).topics | map(attribute='name'))
        | length > 0
