"""The configuration editor of topics and groups."""

from __future__ import annotations

from typing import TYPE_CHECKING

from headrace.cluster.configs import ConfigChange, ConfigSource, ResourceType
from headrace.console.properties import Property, form_value, sections

if TYPE_CHECKING:
    from headrace.console.context import Form, RequestContext


OVERRIDES = frozenset({ConfigSource.DYNAMIC_TOPIC_CONFIG, ConfigSource.DYNAMIC_GROUP_CONFIG})


async def sections_of(
    context: RequestContext, kind: ResourceType, name: str
) -> dict[str, list[Property]]:
    configs = await context.admin.configs.describe(kind, name, documentation=True)
    properties = [
        Property(
            config["name"],
            config["value"] or "",
            config["documentation"] or "",
            is_override=config["config_source"] in OVERRIDES,
            is_read_only=config["read_only"],
        )
        for config in configs
    ]
    return sections(properties, context.query("q"))


async def alter(context: RequestContext, kind: ResourceType, name: str, form: Form) -> str:
    """Set an override or remove it, and return the confirmation."""
    key = form.get("key", "")
    value = None if "default" in form else form_value(key, form.get("value", "").strip())
    change = ConfigChange(key, value, delete=value is None)
    await context.admin.configs.alter(kind, name, [change], about=key)
    return f"Reset {key} to its default." if change.delete else f"Set {key} to {value}."
