"""Create the stack's hosts and export the outputs needed for an Ansible inventory."""

import pulumi

from headrace_infra import compose, config

try:
    exports = compose.machines(config.read(), pulumi.get_stack())
except config.ConfigError as error:
    # Pulumi reports RunError without a traceback.
    raise pulumi.RunError(str(error)) from None
for name, value in exports.items():
    pulumi.export(name, value)
