"""The pytest plugin, used by a separate pytest process."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from headrace.cli.dev.cluster import node_environment

from support.nodes.devcluster import ROOT


@pytest.mark.parametrize(
    ("options", "brokers"),
    [
        ((), 1),
        pytest.param(
            ("-p", "xdist.plugin", "-n", "2", "--dist", "each"), 2, marks=pytest.mark.long
        ),
        pytest.param(("-o", "headrace_options=--nodes 3 --secured"), 1, marks=pytest.mark.long),
    ],
)
@pytest.mark.node
def test_application_tests_pass(tmp_path, options, brokers):
    shutil.copy(Path(__file__).with_name("application.py"), tmp_path / "test_application.py")
    environment = {
        "PATH": os.environ["PATH"],
        "PYTHONPATH": str(ROOT / "broker"),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "TMPDIR": str(tmp_path),
    }
    command = [sys.executable, "-m", "pytest", "-p", "headrace.pytest_plugin", "-Werror", *options]
    subprocess.run(command, cwd=tmp_path, env=environment, check=True)
    assert len(list(tmp_path.glob("broker-*"))) == brokers
    assert not list(tmp_path.glob("headrace-*"))


def test_site_packages_never_precede_the_standard_library(monkeypatch):
    monkeypatch.delenv("PYTHONPATH", raising=False)
    package_parent = node_environment()["PYTHONPATH"]
    monkeypatch.setattr("site.getsitepackages", lambda: [package_parent])
    assert "PYTHONPATH" not in node_environment()
