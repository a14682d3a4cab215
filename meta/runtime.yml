---
requires_ansible: ">=2.19.0"
action_groups:
  headrace: [acl, link, quota, role, schema, topic, user]
plugin_routing:
  # The names that the roles use; see plugins/README.md.
  modules:
    headrace_acl: {redirect: headrace.cluster.acl}
    headrace_connector: {redirect: headrace.cluster.connector}
    headrace_topic: {redirect: headrace.cluster.topic}
    headrace_user: {redirect: headrace.cluster.user}
