"""`headrace cluster config`."""

from headrace.cli import overrides
from headrace.cli.clients.admin import CLUSTER_CONFIG, admin_client
from headrace.cli.options import (
    AdminOption,
    DryRunOption,
    Format,
    FormatOption,
    TimeoutOption,
)


def config(
    assignments: overrides.SetOption = None,
    unset: overrides.UnsetOption = None,
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show or change the cluster properties. Changes need no restart."""
    values, api = overrides.parse(assignments, unset), admin_client(admin, timeout)
    current = api.get(f"{CLUSTER_CONFIG}/schema")
    if not values:
        overrides.show(fmt, "cluster", current)
        return
    changes = overrides.changes("cluster", current, values)
    upsert = {key: value for key, value in values.items() if value is not None}
    body = {"upsert": upsert, "remove": [key for key in values if key not in upsert]}
    api.put(f"{CLUSTER_CONFIG}{'?dry_run=true' if dry_run else ''}", body)
    overrides.report(fmt, "cluster", changes, dry_run=dry_run)
