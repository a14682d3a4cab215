---
# Healthy means that no node is down and no partition is leaderless or under-replicated.
__headrace_roll_is_healthy: >-
  {{ __headrace_roll_health.status | default(0) == 200
     and __headrace_roll_health.json.is_healthy | default(false) | bool
     and __headrace_roll_health.json.nodes_down | default([]) | length == 0
     and __headrace_roll_health.json.leaderless_count | default(0) | int == 0
     and __headrace_roll_health.json.under_replicated_count | default(0) | int == 0 }}
__headrace_roll_health_text: >-
  the cluster is not healthy after {{ headrace_roll_health_timeout_seconds }} s
  (headrace_roll_health_timeout_seconds):
  {{ (__headrace_roll_health.json | default({'unhealthy_reasons':
      [__headrace_roll_health.msg | default('no response')]})) | to_json }}
# Permit lifetime: longer than the slowest possible restart of one node.
__headrace_roll_permit_seconds: >-
  {{ 2 * headrace_roll_health_timeout_seconds | int + headrace_roll_drain_timeout_seconds | int
     + headrace_roll_ready_timeout_seconds | int + headrace_roll_bake_seconds | int + 60
     + (2 * headrace_roll_patch_timeout_seconds | int if headrace_roll_patch | bool else 0) }}
# Partitions that stopping this node would make unavailable, excluding accepted topics.
__headrace_roll_at_risk: >-
  {{ (__headrace_roll_probe.json.risks.values() | flatten | unique
      | reject('match', '^kafka/(' ~ (headrace_roll_accept_unavailable_topics
                                | map('regex_escape') | join('|')) ~ ')/[0-9]+$') | list)
     if __headrace_roll_probe.status | default(0) == 200 else ['unknown: no response'] }}
# Waiting cannot help: the controller has no quorum without this node.
__headrace_roll_is_indispensable: >-
  {{ __headrace_roll_brokers.json | length < 3 and 'headrace/controller/0' in __headrace_roll_at_risk }}
# Partitions of accepted topics, which may have no other replica to take over leadership.
__headrace_roll_accepted_count: >-
  {{ (__headrace_roll_probe.json.risks.values() | flatten | unique
      | difference(__headrace_roll_at_risk) | length)
     if __headrace_roll_probe.status | default(0) == 200 else 0 }}
# The node ID of each inventory host. A listener identifies a node whose RPC address is changing.
__headrace_roll_ids: >-
  {%- set ids = {} -%}
  {%- for host in groups[headrace_roll_group] -%}
  {%- set own = [hostvars[host].headrace_advertised_address,
  hostvars[host].headrace_replication_address | default('')] -%}
  {%- for node in __headrace_roll_brokers.json
  if node.internal_rpc_address in own or node.kafka[0].address | default(none) == own[0] -%}
  {%- set _ = ids.update({host: node.node_id}) -%}
  {%- endfor -%}
  {%- endfor -%}
  {{ ids }}
__headrace_roll_lost_hosts: "{{ ansible_play_hosts_all | difference(ansible_play_hosts) }}"
# A relative path starts at the working directory, unless it exists next to the playbook.
__headrace_roll_hook_file: >-
  {{ [playbook_dir if [playbook_dir, __headrace_roll_hook] | path_join is exists
      else '.' | realpath, __headrace_roll_hook | expanduser] | path_join }}
# Names a package that has not passed its bake time, and that time.
__headrace_roll_canary_file: "{{ headrace_roll_package_directory }}/canary"
