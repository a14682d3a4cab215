---
argument_specs:
  main:
    short_description: Runs the tuner service and checks its report
    description:
      - The packaged tuner owns all kernel settings. Settings that a host cannot change, as in a
        container, are reported as unsupported and do not fail the role.
    options:
      headrace_tune_accept_untuned:
        type: list
        elements: str
        default: "{{ headrace_accept_untuned | default([]) }}"
        description: Tuners that are allowed to fail or remain untuned on this host.
      headrace_tune_report_file:
        type: path
        default: /run/headrace-tuner/report.json
        description: Path of the tuner service's report.
