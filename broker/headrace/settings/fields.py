"""Define settings and the errors for conflicts between them."""

from typing import Any

from pydantic import Field
from pydantic_core import PydanticCustomError


def prop(default: Any, doc: str, *, unit: str | None = None, **bounds: Any) -> Any:
    """Define a setting. `default` may be a factory; `bounds` are passed to pydantic."""
    extra: dict[str, Any] = {"unit": unit}
    if callable(default):
        return Field(default_factory=default, description=doc, json_schema_extra=extra, **bounds)
    return Field(default=default, description=doc, json_schema_extra=extra, **bounds)


def conflict(key: str, detail: str) -> PydanticCustomError:
    """Return the error for conflicting settings. `key` is the one to change."""
    return PydanticCustomError("rule", "{detail}", {"key": key, "detail": detail})
