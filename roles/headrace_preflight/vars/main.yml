---
__headrace_preflight_host: "{{ __headrace_preflight_probe.stdout | from_json }}"
# A cluster works without these. The console is only exposed on a secured cluster.
__headrace_preflight_http_ports: >-
  {{ [headrace_registry_port | default(8081), headrace_proxy_port | default(8082),
      headrace_console_port | default(8080) if headrace_security | default(false) | bool else 0]
     | map('int') | select }}
__headrace_preflight_port_conflicts: >-
  {{ headrace_preflight_ports | map('int') | select('in', __headrace_preflight_host.occupied) }}
__headrace_preflight_closed: >-
  {{ headrace_preflight_ports | map('int') | select('in', __headrace_preflight_host.blocked) }}
# The host read its clock between sent_at and now, so a slow run never counts as skew.
__headrace_preflight_skew_seconds: >-
  {{ ([__headrace_preflight_host.clock - __headrace_preflight_host.sent_at, 0] | min
      + [__headrace_preflight_host.clock - now().timestamp(), 0] | max) | int }}
__headrace_preflight_source: >-
  {{ headrace_preflight_package_file if headrace_preflight_package_repository == ''
     else headrace_package_key | default('', true) }}
# A relative path starts at the working directory, unless it exists next to the playbook.
__headrace_preflight_file: >-
  {{ [playbook_dir if [playbook_dir, __headrace_preflight_source] | path_join is exists
      else '.' | realpath, __headrace_preflight_source | expanduser] | path_join }}
__headrace_preflight_members: "{{ groups[headrace_preflight_group] | default([]) }}"
__headrace_preflight_addresses: >-
  {{ __headrace_preflight_members | map('extract', hostvars, 'headrace_advertised_address')
     | select('defined') | list }}
__headrace_preflight_listeners: >-
  {{ __headrace_preflight_members | map('extract', hostvars, 'headrace_listeners')
     | map('default', [], true) }}
__headrace_preflight_endpoints: >-
  {%- set endpoints = [] -%}
  {%- for host in __headrace_preflight_members -%}
  {%- for listener in hostvars[host].headrace_listeners | default([], true) -%}
  {%- set _ = endpoints.append(listener.advertised_address | default(listener.address) | default(host)
  ~ ':' ~ listener.advertised_port | default(listener.port)) -%}
  {%- endfor -%}
  {%- endfor -%}
  {{ endpoints }}
__headrace_preflight_racks: >-
  {{ __headrace_preflight_members | map('extract', hostvars, 'headrace_rack')
     | map('default', '') | reject('none') | map('string') | select | list }}
__headrace_preflight_rack_warning: >-
  {% set racks = __headrace_preflight_racks %}
  {% set names = racks | unique(case_sensitive=true) | sort %}
  {% if 0 < racks | length < __headrace_preflight_members | length %}
  headrace_rack is not set for every host; each host without it counts as a rack of its own
  {% elif racks | length > 1 and names | length < 3 %}
  all hosts are in rack {{ names | join(' or ') }}; a cluster needs three racks to survive the loss
  of one
  {% else %}{% for name in names if racks.count(name) > [racks | length / 2, 1] | max %}
  rack {{ name }} has most of the hosts, so the other racks' hosts each store more replicas
  {% endfor %}{% endif %}
# Without iproute2, which another check reports, Ansible gathers no addresses.
__headrace_preflight_local: >-
  {{ ansible_facts['all_ipv4_addresses'] | default([])
     + ansible_facts['all_ipv6_addresses'] | default([]) }}

__headrace_preflight_checks:
  - name: operating system
    ok: "{{ __headrace_preflight_host.glibc is version('2.34', '>=') }}"
    message: >-
      glibc 2.34 or newer is required (Debian 12, Ubuntu 22.04, RHEL 9, Amazon Linux 2023); this
      host ({{ ansible_facts['distribution'] }} {{ ansible_facts['distribution_version'] }}) has
      {{ __headrace_preflight_host.glibc }}
  - name: package format
    ok: >-
      {{ headrace_preflight_package_file == ''
         or headrace_preflight_package_file is search(
              '[.]deb$' if ansible_facts['os_family'] == 'Debian' else '[.]rpm$') }}
    message: >-
      headrace_package_file: {{ headrace_preflight_package_file | basename }} has the wrong format
      for {{ ansible_facts['distribution'] }}; override the variable for this host
  - name: firewall
    ok: "{{ __headrace_preflight_closed | length == 0 }}"
    message: >-
      firewalld blocks port {{ __headrace_preflight_closed | join(', ') }}; run
      `firewall-cmd --permanent --zone={{ __headrace_preflight_host.zone }}
      --add-port={{ __headrace_preflight_closed | join('/tcp --add-port=') }}/tcp &&
      firewall-cmd --reload`, or set headrace_preflight_check_firewall to false
  - name: programs
    ok: "{{ __headrace_preflight_host.missing_programs | length == 0 }}"
    message: "install these programs: {{ __headrace_preflight_host.missing_programs | join(', ') }}"
  - name: architecture
    ok: "{{ ansible_facts['architecture'] in ['x86_64', 'aarch64'] }}"
    message: "unsupported architecture {{ ansible_facts['architecture'] }}"
  - name: systemd
    ok: "{{ ansible_facts['service_mgr'] == 'systemd' }}"
    message: "systemd is required, but this host uses {{ ansible_facts['service_mgr'] }}"
  - name: memory
    ok: "{{ ansible_facts['memtotal_mb'] | int >= headrace_preflight_min_memory_mib | int }}"
    message: >-
      {{ ansible_facts['memtotal_mb'] }} MiB of memory, but headrace_preflight_min_memory_mib is
      {{ headrace_preflight_min_memory_mib }}
  - name: free space
    # On an existing node, the run may be the cure.
    ok: >-
      {{ __headrace_preflight_host.has_data
         or __headrace_preflight_host.free_bytes | int >= headrace_preflight_min_free_bytes | int }}
    message: >-
      {{ __headrace_preflight_host.free_bytes }} bytes free for
      {{ headrace_preflight_data_directory }}, but headrace_preflight_min_free_bytes is
      {{ headrace_preflight_min_free_bytes }}
  - name: data disk
    ok: >-
      {{ headrace_preflight_mount == '' or headrace_preflight_device != ''
         or headrace_preflight_mount in ansible_facts['mounts'] | map(attribute='mount') }}
    message: >-
      headrace_data_mount {{ headrace_preflight_mount }} is not a mount point: mount the data disk
      ({{ headrace_volume_ids | default([]) | join(', ') }}) there, or set
      headrace_data_device
  - name: package
    ok: "{{ __headrace_preflight_file is exists }}"
    message: >-
      headrace_package_{{ 'file' if headrace_preflight_package_repository == '' else 'key' }}:
      {{ __headrace_preflight_file }} does not exist
  - name: package source
    ok: "{{ (headrace_preflight_package_file == '') != (headrace_preflight_package_repository == '') }}"
    message: >-
      set headrace_package_file, or headrace_package_repository with headrace_package_version and
      headrace_package_key, but not both
  - name: repository settings
    ok: >-
      {{ headrace_preflight_package_repository == ''
         or (headrace_package_version | default('', true) is match('^[0-9][0-9A-Za-z.+~]*$')
             and headrace_package_key | default('', true) != '') }}
    message: >-
      headrace_package_repository requires headrace_package_version (for example 0.4.0) and
      headrace_package_key (a local copy of the repository's headrace.asc)
  - name: port numbers
    ok: >-
      {{ headrace_preflight_ports | map('int') | select('in', range(1, 65536)) | unique | length
         == headrace_preflight_ports | length }}
    message: >-
      headrace_kafka_port or headrace_secure_port, headrace_rpc_port, headrace_admin_port are
      {{ headrace_preflight_ports | join(', ') }}: they must differ and be between 1 and 65535
  - name: ports
    ok: "{{ __headrace_preflight_port_conflicts | length == 0 }}"
    message: >-
      another process is listening on port {{ __headrace_preflight_port_conflicts | join(', ') }}: stop it, or
      set headrace_kafka_port or headrace_secure_port, headrace_rpc_port, headrace_admin_port
  - name: clock
    ok: >-
      {{ __headrace_preflight_skew_seconds | int | abs
         <= headrace_preflight_max_clock_skew_seconds | int }}
    message: >-
      the clock differs from the control node's by {{ __headrace_preflight_skew_seconds }} s; set up
      time synchronization (headrace_preflight_max_clock_skew_seconds is
      {{ headrace_preflight_max_clock_skew_seconds }})
  - name: advertised address
    ok: >-
      {{ not (headrace_preflight_address_is_local | bool)
         or __headrace_preflight_host.addresses | first | default('') in __headrace_preflight_local }}
    message: >-
      headrace_advertised_address {{ headrace_advertised_address }} is not an address of this host
      ({{ __headrace_preflight_local | join(', ') }});
      {{ 'behind NAT set headrace_preflight_address_is_local to false'
         if headrace_advertised_address in __headrace_preflight_host.addresses
         else 'on the host it resolves to ' ~ __headrace_preflight_host.addresses | first | default('nothing')
              ~ ', so correct DNS or /etc/hosts' }}
  - name: unique addresses
    ok: >-
      {{ __headrace_preflight_addresses | unique | length
         == __headrace_preflight_members | length }}
    message: >-
      headrace_advertised_address is missing or duplicated in group {{ headrace_preflight_group }}:
      {{ __headrace_preflight_addresses | join(', ') }}
  - name: listeners
    ok: "{{ __headrace_preflight_host.listener_problems | length == 0 }}"
    message: "{{ __headrace_preflight_host.listener_problems | join('; ') }}"
  - name: same listeners
    ok: >-
      {{ __headrace_preflight_listeners | map('map', attribute='name') | map('sort') | unique | length <= 1 }}
    message: headrace_listeners must have the same names on every host
  - name: unique listeners
    ok: "{{ __headrace_preflight_endpoints | unique == __headrace_preflight_endpoints }}"
    message: >-
      each host must advertise its own address or port in headrace_listeners:
      {{ __headrace_preflight_endpoints | join(', ') }}
  - name: listener overrides
    ok: >-
      {{ not (headrace_preflight_listeners
              and headrace_node_properties | default({}) | select('search', 'kafka_api$')) }}
    message: >-
      kafka_api or advertised_kafka_api in headrace_node_properties would replace headrace_listeners
  - name: all hosts of a new cluster
    ok: >-
      {{ ansible_play_hosts_all | difference(ansible_play_hosts) | intersect(headrace_seeds) | length == 0
         or ansible_play_hosts | map('extract', hostvars, ['__headrace_preflight_probe', 'stdout'])
            | map('from_json') | map(attribute='has_data') is any }}
    message: a new cluster needs all of its seeds, but some are unreachable
  - name: seeds are members
    ok: "{{ headrace_seeds | difference(__headrace_preflight_members) | length == 0 }}"
    message: >-
      headrace_seeds lists
      {{ headrace_seeds | difference(__headrace_preflight_members) | join(', ') }}, not found in
      group {{ headrace_preflight_group }}
  - name: odd number of seeds
    ok: "{{ headrace_seeds | unique | length in [1, 3, 5] }}"
    message: headrace_seeds has {{ headrace_seeds | unique | length }} hosts; use 1, 3 or 5
