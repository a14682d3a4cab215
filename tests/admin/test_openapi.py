"""The OpenAPI schema is complete and matches the responses."""

from __future__ import annotations

import pytest
import schemathesis

from headrace.admin import AdminState, create_app

from support.doubles.fakeengine import FakeEngine
from support.inputs.fuzzing import configuration, excluded_checks
from support.inputs.manual import guide

app = create_app(AdminState(FakeEngine(), phase="ready"))
schema = schemathesis.openapi.from_asgi("/openapi.json", app, config=configuration())


@pytest.mark.random
# A failback would connect to the generated addresses.
@schema.exclude(path="/v1/links/{name}/failback").parametrize()
def test_responses_match_the_schema(case):
    case.call_and_validate(excluded_checks=excluded_checks(case))


def operations():
    for path, methods in app.openapi()["paths"].items():
        for method, operation in methods.items():
            yield pytest.param(path, method, operation, id=f"{method} {path}")


@pytest.mark.parametrize(("path", "method", "operation"), list(operations()))
def test_every_operation_is_documented(path, method, operation):
    assert operation["description"]
    for parameter in operation.get("parameters", []):
        assert parameter.get("description"), f"{method} {path}: {parameter['name']}"
    assert "422" not in operation["responses"]
    page = guide("admin-api.md")
    assert f"`{method.upper()} {path}`" in page, "missing from docs/reference/admin-api.md"


def test_docs_page_lists_every_operation(send):
    page = send("GET", "/docs")
    assert page.headers["content-type"].startswith("text/html")
    assert "<script" not in page.text
    assert "//cdn" not in page.text
    for path in app.openapi()["paths"]:
        assert f"<code>{path}</code>" in page.text
