"""The generated models and the fake engine match the engine's result structs."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import jsonschema
import pytest

from headrace.bridge.client import load_engine

from support.doubles.fakeengine import FakeEngine

ROOT = Path(__file__).parents[2]
GENERATOR = "tools/generate_bridge_models.py"
CANNED = {op: r for op, r in FakeEngine().results.items() if not isinstance(r, Exception)}


def test_generated_models_are_current():
    env = os.environ | {"PYTHONPATH": str(ROOT / "broker")}
    subprocess.run([sys.executable, GENERATOR, "--check"], cwd=ROOT, env=env, check=True)


@pytest.fixture(scope="module")
def schema():
    schema = json.loads(load_engine().result_schema())
    jsonschema.validators.validator_for(schema).check_schema(schema)
    return schema


@pytest.mark.parametrize("operation", CANNED)
def test_fake_result_matches_the_schema(schema, operation):
    validator = jsonschema.validators.validator_for(schema)
    validator(schema | schema["operations"][operation]["result"]).validate(CANNED[operation])


def test_every_operation_is_called_through_its_method():
    source = "".join(path.read_text() for path in (ROOT / "broker/headrace").rglob("*.py"))
    used = set(re.findall(r"engine\.(\w+)", source))
    assert "call" not in used
    assert set(load_engine().OPERATIONS) <= used
