"""Renders an OpenAPI schema as the /docs page, without scripts or external resources."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from starlette.requests import Request  # noqa: TC002 - FastAPI reads it at run time
from starlette.responses import HTMLResponse


async def endpoint(request: Request) -> HTMLResponse:
    return HTMLResponse(render(request.app.openapi()))


def render(api: dict[str, Any]) -> str:
    from jinja2 import Template  # noqa: PLC0415 - keeps jinja2 out of startup

    by_tag: dict[str, list[tuple[str, str, dict[str, Any]]]] = {}
    responses = []
    for path, methods in api["paths"].items():
        for method, operation in methods.items():
            tag = operation.get("tags", ["other"])[0]
            by_tag.setdefault(tag, []).append((method, path, operation))
            responses.append(operation["responses"])
    # Responses that all operations share are listed once, at the top.
    common = {
        status: response
        for status, response in responses[0].items()
        if all(other.get(status) == response for other in responses)
    }
    template: Template = Template(Path(__file__).with_suffix(".html").read_text(), autoescape=True)
    return template.render(info=api["info"], by_tag=by_tag, common=common, type_name=_type_name)


def _type_name(schema: dict[str, Any]) -> str:
    if "$ref" in schema:
        return str(schema["$ref"]).rpartition("/")[2]
    if "anyOf" in schema:
        return " or ".join(_type_name(variant) for variant in schema["anyOf"])
    if schema.get("type") == "array":
        return f"list of {_type_name(schema.get('items', {}))}"
    return str(schema.get("type", ""))
