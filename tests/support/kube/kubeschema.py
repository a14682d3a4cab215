"""Validate manifests against the OpenAPI schemas of a Kubernetes release."""

from __future__ import annotations

import json
import os
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

from jsonschema import Draft4Validator

ROOT = Path(__file__).parents[3]
# Supported Kubernetes versions (docs/deploy/kubernetes.md).
OLDEST, NEWEST = "1.32.13", "1.37.3"
# These types are declared as strings but also accept numbers.
LENIENT = ("util.intstr.IntOrString", "api.resource.Quantity")


@cache
def definitions(version: str) -> dict[str, Any]:
    """Return schemas that reject unknown fields, like `kubectl --validate=strict`."""
    go = subprocess.run(
        [ROOT / "tools" / "find-go", ROOT / "tests/transforms/guests/go/go.mod"],
        check=True,
        capture_output=True,
        text=True,
    )
    module = f"k8s.io/kubernetes@{version}"
    completed = subprocess.run(
        [go.stdout.strip(), "mod", "download", "-json", module],
        check=True,
        cwd="/",
        env={**os.environ, "GOFLAGS": "-mod=mod"},
        capture_output=True,
        text=True,
    )
    directory = Path(json.loads(completed.stdout)["Dir"])
    spec = json.loads((directory / "api" / "openapi-spec" / "swagger.json").read_text())
    for name, schema in spec["definitions"].items():
        if name.endswith(LENIENT):
            schema["type"] = ["string", "number"]
        elif "properties" in schema:
            schema.setdefault("additionalProperties", False)
    return spec["definitions"]


def problems(manifest: dict[str, Any], version: str) -> list[str]:
    """Return the validation errors of a manifest."""
    schemas = definitions(version)
    group, _, api = manifest["apiVersion"].rpartition("/")
    kind = {"group": group, "version": api, "kind": manifest["kind"]}
    names = [
        name
        for name, schema in schemas.items()
        if kind in schema.get("x-kubernetes-group-version-kind", [])
    ]
    if not names:
        return [f"unknown kind {manifest['kind']} in {manifest['apiVersion']}"]
    validator = Draft4Validator({"$ref": f"#/definitions/{names[0]}", "definitions": schemas})
    return [f"{error.json_path}: {error.message}" for error in validator.iter_errors(manifest)]
