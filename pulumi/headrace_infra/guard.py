"""Deletion protection for resources that cannot have Pulumi's `protect` option.

Without a preview, Pulumi deletes until it reaches a protected resource, and by then it has removed
whatever depended on that resource. Protecting those too would block legitimate changes: an instance
with a protected volume attachment cannot be replaced, and a protected rule cannot be revoked.
"""

from collections.abc import Sequence

from pulumi import ComponentResource, Resource, ResourceOptions


class Guard(ComponentResource):
    """An entry in the stack's state that Pulumi must delete before `resources`.

    This extends to their dependencies. An update that keeps the guard can still change them.
    """

    def __init__(
        self, name: str, resources: Sequence[Resource], *, protect: bool, parent: Resource
    ) -> None:
        options = ResourceOptions(parent=parent, depends_on=list(resources), protect=protect)
        super().__init__("headrace:infra:Guard", name, {}, options)
        self.register_outputs({})
