"""The generated models and the fake engine match the engine's result structs."""

import json
import os
import subprocess
import sys
from pathlib import Path

import jsonschema
import pytest
from fakeengine import FakeEngine

from headrace.bridge import models
from headrace.bridge.client import load_engine

ROOT = Path(__file__).parents[2]
GENERATOR = "tools/generate_bridge_models.py"
RESULT_TYPES = {
    "access": "AccessStatus",
    "acls": "Acl",
    "brokers": "Broker",
    "cluster_info": "ClusterInfo",
    "health_overview": "HealthOverview",
    "may": "AccessDecision",
    "moves": "ReassignmentStatus",
    "partitions": "PartitionState",
    "quotas": "Quota",
    "replicas": "Replica",
    "restart_probe": "RestartProbe",
    "topic": "TopicDetail",
    "users": "UserSummary",
}


def test_generated_models_are_current():
    env = os.environ | {"PYTHONPATH": str(ROOT / "broker")}
    generated = subprocess.check_output([sys.executable, GENERATOR], cwd=ROOT, env=env, text=True)
    assert Path(models.__file__).read_text() == generated, f"regenerate it with {GENERATOR}"


@pytest.mark.parametrize(("operation", "model"), RESULT_TYPES.items())
def test_fake_result_matches_the_schema(operation, model):
    schema = json.loads(load_engine().result_schema()) | {"$ref": f"#/$defs/{model}"}
    canned = FakeEngine().results[operation]
    for instance in canned if isinstance(canned, list) else [canned]:
        jsonschema.validate(instance, schema)


def test_every_operation_has_a_caller():
    source = "".join(path.read_text() for path in (ROOT / "broker/headrace").rglob("*.py"))
    unused = {name for name in load_engine().OPERATIONS if f'"{name}"' not in source}
    # SharedLog builds these names at run time.
    assert unused <= {"schema_log", "schema_append", "transform_log", "transform_append"}
