---
# Failed or untuned entries in __headrace_tune_report (a task variable), excluding accepted ones.
__headrace_tune_pending: >-
  {{ (__headrace_tune_report | default('{}', true) | from_json).tuners | default([])
     | selectattr('state', 'in', ['not tuned', 'failed']) | map(attribute='name')
     | difference(headrace_tune_accept_untuned) }}
