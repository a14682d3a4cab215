"""A cluster from the built artifacts alone, as in docs/deploy/collection.md."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys

import pytest

from headrace_infra import engine

from support.hosts.playbooks import ROOT
from support.hosts.singlehost import newest_package
from support.inputs.manual import example

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(2400)]
PAGE = "collection.md"
CLI = "ssh -F inventory/ssh_config streams-{} sudo headrace"


def test_artifacts_alone_give_a_cluster_that_serves_a_record(tmp_path):
    project = tmp_path / "project"
    for artifact in ("collection", "infra"):
        subprocess.run([ROOT / "packaging/collection/build", project, artifact], check=True)
    shutil.copy(newest_package(), project)
    (project / "Pulumi.yaml").write_text(example(PAGE, "name: streams"))
    (project / "__main__.py").write_text(example(PAGE, "import pulumi"))
    (project / "billing.yml").write_text(example(PAGE, "- name: Set up"))
    (project / "ansible.cfg").write_text("[ssh_connection]\npipelining = true\n")
    environment = {
        **{k: v for k, v in os.environ.items() if not k.startswith(("ANSIBLE_", "PYTHON"))},
        # Without the official CLI, pulumi/engine provides Pulumi and its Python plugins.
        "PATH": f"{project}/venv/bin:{engine.environment()['PATH']}",
        "PULUMI_BACKEND_URL": f"file://{tmp_path}",
        "PULUMI_HOME": str(tmp_path / "pulumi"),
        "PULUMI_CONFIG_PASSPHRASE": "",
        "PULUMI_SKIP_UPDATE_CHECK": "true",
        "ANSIBLE_COLLECTIONS_PATH": str(tmp_path / "collections"),
        "HEADRACE_STATE": str(tmp_path / "state"),
    }

    def shell(script: str) -> str:
        process = subprocess.run(
            ["bash", "-e", "-o", "pipefail", "-c", script],
            cwd=project, env=environment, input="", capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert process.returncode == 0, process.stdout[-6000:] + process.stderr[-3000:]
        return process.stdout

    # uv instead of pip, because its cache already holds the dependencies.
    shell(f"uv venv --python {sys.executable} venv")
    shell("uv pip install --python venv ./headrace_infra-*.whl 'ansible-core>=2.19'")
    try:
        shell(example(PAGE, "ansible-galaxy"))
        shell(
            "ansible-playbook billing.yml -i inventory/hosts.yml -e vault_billing_password=s3cr3t"
        )
        shell(f"echo paid | {CLI.format('a1')} topic produce invoices")
        assert shell(f"{CLI.format('b1')} topic consume invoices --until-end") == "paid\n"
        topics = shell(f"{CLI.format('c1')} topic list --format json")
        assert '{"name": "invoices", "partitions": 6, "replicas": 3}' in topics
    finally:
        shell("pulumi destroy --yes --skip-preview")
