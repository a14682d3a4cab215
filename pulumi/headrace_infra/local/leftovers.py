"""Find a stack's podman resources by label, for cleanup after its state was lost."""

import shutil

import yaml

from headrace_infra import paths
from headrace_infra.local import podman

# In deletion order.
_LIST_COMMANDS = {
    "container": ("ps", "--all", "--format={{.Names}}"),
    "volume": ("volume", "ls", "--format={{.Name}}"),
    "network": ("network", "ls", "--format={{.Name}}"),
}


def find(stack: str) -> list[tuple[str, str]]:
    """Return the kind and name of each resource, or nothing if podman is not installed."""
    if shutil.which("podman") is None:
        return []
    label = f"--filter=label={podman.OWNER_LABEL}={_owner(stack)}"
    return [
        (kind, name)
        for kind, command in _LIST_COMMANDS.items()
        for name in podman.run(*command, label).split()
    ]


def remove(stack: str) -> list[tuple[str, str]]:
    """Delete the stack's resources and return their kinds and names."""
    resources = find(stack)
    for kind, name in resources:
        if kind == "container":
            podman.remove_container(name, _owner(stack))
        else:
            podman.run(kind, "rm", name)
    return resources


def _owner(stack: str) -> str:
    project = yaml.safe_load((paths.PROJECT_DIRECTORY / "Pulumi.yaml").read_text("utf-8"))
    return f"{project['name']}/{stack}"
