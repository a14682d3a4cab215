---
# Skip the role if the inventory defines neither cluster settings nor topics.
__headrace_cluster_needed: >-
  {{ __headrace_cluster_program.stat.exists
     and headrace_cluster_wanted | length + headrace_cluster_topics | length > 0 }}
