"""Reject updates that stop two instances at once, which would cause an outage."""

from pulumi import ResourceHook, ResourceHookArgs, ResourceHookOptions, RunError


def one_at_a_time(replaced: str | None) -> ResourceHook:
    """Return a before-update hook. The `replaced` instance counts as already stopped."""
    stopped = set() if replaced is None else {replaced}

    def check(change: ResourceHookArgs) -> None:
        before, after = change.old_inputs or {}, change.new_inputs or {}
        # Changing the instance type stops the instance.
        if before.get("instanceType") == after.get("instanceType"):
            return
        stopped.add(change.name)
        if len(stopped) > 1:
            raise RunError(
                f"this change would stop {' and '.join(sorted(stopped))} at the same time and "
                "cause an outage; set `instance_type` for one entry under `nodes`, run `pulumi "
                "up`, wait until `headrace cluster health` passes, then repeat for the next node"
            )

    # Also run during previews, to fail before anything is stopped.
    return ResourceHook("one-machine-at-a-time", check, ResourceHookOptions(on_dry_run=True))
