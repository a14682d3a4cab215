"""`headrace_tables` in the role headrace_cluster, run locally against a dev cluster."""

import os
import subprocess
import sys

import pytest
import yaml

from support.inputs.manual import example
from support.nodes.devcluster import ROOT, headrace
from support.nodes.tabling import Tables

pytestmark = pytest.mark.integration


def test_the_guides_inventory_creates_its_table_once(start_cluster, tmp_path):
    cluster = start_cluster(1)
    headrace("topic", "create", "shop.public.orders", "--brokers", cluster.bootstrap)
    (tmp_path / "headrace").write_text(f'#!/bin/sh\nexec {sys.executable} -m headrace "$@"\n')
    (tmp_path / "headrace").chmod(0o755)
    # The entry point validates the arguments, then skips its tasks without the package.
    role = {"name": "headrace_cluster"}
    play = {
        "hosts": "localhost",
        "gather_facts": False,
        "vars": yaml.safe_load(example("tables.md", "headrace_tables:")),
        "tasks": [{"import_role": role}, {"import_role": role | {"tasks_from": "apply"}}],
    }
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    environment = {
        **{name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")},
        "ANSIBLE_ROLES_PATH": str(ROOT / "roles"),
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "HEADRACE_ADMIN": cluster.node(0)["admin"],
    }
    for options, changes in ((["--check"], 1), ([], 1), ([], 0)):
        process = subprocess.run(
            ["ansible-playbook", "play.yml", *options],
            cwd=tmp_path, env=environment, input="", capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert process.returncode == 0, process.stdout + process.stderr
        assert f"changed={changes} " in process.stdout
    assert Tables(cluster).describe("shop_public_orders")["owner"] == "User:analytics"
