---
# Variables of the tls and access roles take precedence, as they do in those roles.
__headrace_secrets_ca_setting: >-
  {{ headrace_certificate_directory | default('')
     or headrace_tls_authority_directory | default(headrace_secrets_directory) }}
# The key of another CA is never read. headrace_tls checks the certificates that it has issued.
__headrace_secrets_compared: >-
  {{ headrace_secrets_required | reject('eq', 'ca' if headrace_certificate_directory | default('') else '') }}
__headrace_secrets_setting: "{{ headrace_access_directory | default(headrace_secrets_directory) }}"
__headrace_secrets_user: "{{ headrace_access_superuser | default(headrace_superuser) | default('admin') }}"
__headrace_secrets_inventory_password: >-
  {{ headrace_access_password | default(headrace_superuser_password) | default('', true) | string }}
__headrace_secrets_file: "{{ __headrace_secrets_path }}/{{ __headrace_secrets_user }}.password"
__headrace_secrets_password: >-
  {{ (__headrace_secrets_inventory_password
      or (lookup('ansible.builtin.file', __headrace_secrets_file)
          if __headrace_secrets_file is file else '')) | regex_replace('[\r\n]+$', '') }}
__headrace_secrets_ca: "{{ __headrace_secrets_ca_path }}/ca.crt"
__headrace_secrets_key: "{{ __headrace_secrets_ca_path }}/ca.key"
__headrace_secrets_reached: >-
  {{ __headrace_secrets_nodes.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0) }}
