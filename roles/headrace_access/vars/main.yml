---
# Principal of unauthenticated clients.
__headrace_access_anonymous: User:ANONYMOUS
__headrace_access_password: >-
  {{ headrace_access_password
     or lookup('ansible.builtin.password',
               headrace_access_directory ~ '/' ~ headrace_access_superuser ~ '.password',
               length=32, chars=['ascii_letters', 'digits']) }}
__headrace_access_desired:
  authorization: "{{ headrace_access_authorization }}"
  audit: "{{ 'on' if headrace_access_audit | bool else 'off' }}"
  superusers: >-
    {{ [headrace_access_superuser] + headrace_access_superusers
       + ([__headrace_access_anonymous] if headrace_access_open_ports | bool else []) }}
  users: >-
    {{ headrace_access_users
       | combine({headrace_access_superuser: {'password': __headrace_access_password}}) }}
  roles: "{{ headrace_access_roles }}"
  absent: "{{ headrace_access_absent_users }}"
  quotas: "{{ headrace_access_quotas }}"
__headrace_access_brokers: >-
  {{ groups[headrace_access_group] | map('extract', hostvars, 'headrace_advertised_address')
     | map('regex_replace', '^(.*:.*)$', '[\1]')
     | map('regex_replace', '$', ':' ~ headrace_access_secure_port) | join(',') }}
