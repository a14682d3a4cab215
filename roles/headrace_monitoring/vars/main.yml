---
# Read cluster settings from a broker's variables, because the monitoring host is in another group.
__headrace_monitoring_broker: "{{ groups[headrace_monitoring_group] | first }}"
__headrace_monitoring_cluster: "{{ hostvars[__headrace_monitoring_broker] }}"
__headrace_monitoring_needs_auth: >-
  {{ __headrace_monitoring_cluster.headrace_security | default(false) | bool
     and not __headrace_monitoring_cluster.headrace_open_ports
             | default(headrace_ports_open | default(false)) | bool }}
__headrace_monitoring_directory: >-
  {{ __headrace_monitoring_cluster.headrace_private_directory
     | default(__headrace_monitoring_cluster.inventory_dir ~ '/private') }}
__headrace_monitoring_password: >-
  {{ headrace_monitoring_password
     or lookup('ansible.builtin.password',
               __headrace_monitoring_directory ~ '/' ~ headrace_monitoring_username ~ '.password',
               length=32, chars=['ascii_letters', 'digits']) }}
__headrace_monitoring_user:
  users: >-
    {{ {headrace_monitoring_username:
        {'password': __headrace_monitoring_password, 'rules': ['describe cluster']}} }}
