"""Generate test code that builds sample messages from random bytes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .rust import SCALARS, SIZED, condition, default_value, parameter

if TYPE_CHECKING:
    from .schema import Field, Struct


def render(struct: Struct) -> str:
    """Return the `Sample` implementation for `struct`."""
    fields = ""
    for field in struct.fields:
        in_version = condition(field.versions, struct.versions)
        value = _value(field)
        if in_version != "true":
            value = f"if {in_version} {{ {value} }} else {{ {default_value(field)} }}"
        fields += f"{field.rust_name}: {value},"
    draw, version = parameter("draw", fields), parameter("version", fields)
    return (
        f"impl Sample for {struct.name} {{"
        f"fn sample({draw}: &mut Draw, {version}: i16) -> Self {{ Self {{ {fields} }} }} }}\n"
    )


def _value(field: Field) -> str:
    plain = _plain(field)
    null = condition(field.nullable, field.versions)
    if null == "false":
        return f"Some({plain})" if not field.nullable.empty else plain
    if null == "true":
        return f"draw.option(|draw| {plain})"
    return f"if {null} {{ draw.option(|draw| {plain}) }} else {{ Some({plain}) }}"


def _plain(field: Field) -> str:
    element = f"{field.kind}::sample(draw, version)"
    if field.kind in SCALARS or field.kind in SIZED:
        element = f"draw.{SCALARS.get(field.kind, field.kind).lower()}()"
    return f"draw.array(|draw| {element})" if field.is_array else element
