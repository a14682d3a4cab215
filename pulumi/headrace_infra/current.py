"""Write the inventory during `pulumi up`, and make it the default of `ansible-playbook`.

The files are not resources, because they belong to a clone while the state is shared: every update
writes them, even one that changes nothing. The inventory plugin in ansible/ follows the link.
"""

from collections.abc import Mapping
from typing import Any

import pulumi
from pulumi.dynamic import CreateResult, Resource, ResourceProvider, UpdateResult
from typing_extensions import override

from headrace_infra import inventory, outputs, paths, stacks

_LINK = ".current"


class CleanupProvider(ResourceProvider):
    """Deletes the generated files, but not the credentials, with the stack. Input: stack."""

    serialize_as_secret_always = False

    @override
    def create(self, props: dict[str, Any]) -> CreateResult:
        return CreateResult("inventory", props)

    @override
    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        return UpdateResult(_news)

    @override
    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        directory = stacks.inventory_directory(_props["stack"])
        if not inventory.is_handwritten(directory):
            inventory.remove(directory, keep_credentials=True)


class Inventory(Resource, module="headrace", name="Inventory"):
    """A stack's inventory. Hosts must depend on it, so that a refused deletion keeps the files."""

    def __init__(self, stack: str) -> None:
        super().__init__(CleanupProvider(), "inventory", {"stack": stack})
        self._stack = stack

    def write(self, exports: Mapping[str, Any]) -> None:
        """Write the files once the hosts exist. A preview writes nothing."""
        if pulumi.runtime.is_dry_run():
            return
        # If this update fails, the default must not remain another stack's inventory.
        stacks.inventory_directory(_LINK).unlink(missing_ok=True)
        pulumi.Output.from_input(exports).apply(self._write)

    def _write(self, exports: Mapping[str, Any]) -> None:
        directory = stacks.inventory_directory(self._stack)
        name = directory.relative_to(paths.CHECKOUT)
        try:
            if inventory.is_handwritten(directory):
                pulumi.log.warn(f"{name} has hosts that this stack did not write; left unchanged")
                return
            stack, package = outputs.parse(exports), paths.newest_package()
            inventory.write(stack, directory, default=package, warn=pulumi.log.warn)
            stacks.inventory_directory(_LINK).symlink_to(self._stack)
        except (OSError, ValueError) as error:
            # The hosts exist, and Ansible now has no default inventory that could mislead it.
            pulumi.log.warn(f"could not write {name}: {error}")
        else:
            pulumi.log.info(f"wrote {name}/hosts.yml; next, run: ansible-playbook site.yml")
