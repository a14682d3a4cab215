"""Install Headrace into empty environments outside the checkout."""

import filecmp
import os
import shutil
import subprocess
import sys
import zipfile
from importlib.metadata import PathDistribution

import pytest

from headrace import __version__

from support.clients.javatools import cache_dir
from support.nodes.devcluster import ROOT

HOMEPAGE = "https://example.org/headrace"
ROUND_TRIP = """
headrace topic create flights -r 3 >&2
echo 'EWR to IAH' | headrace topic produce flights >&2
headrace topic consume flights --until-end
"""
HTTP_TEST = """
import httpx

def test_http_services(kafka):
    assert "<html" in httpx.get(kafka.console_url, timeout=60).raise_for_status().text
    admin = kafka.environment["HEADRACE_ADMIN"]
    httpx.get(f"http://{admin}/metrics", timeout=60).raise_for_status()
    schemas = {"protobuf": 'syntax = "proto3"; message M { int32 a = 1; }', "jsonschema": "{}"}
    for kind, schema in schemas.items():
        httpx.post(
            f"{kafka.proxy_url}/topics/{kafka.topic(kind)}",
            json={"value_schema": schema, "records": [{"value": {"a": 1}}]},
            headers={"content-type": f"application/vnd.kafka.{kind}.v2+json"},
            timeout=60,
        ).raise_for_status()
        assert len(kafka.records(kind)) == 1
    assert len(httpx.get(f"{kafka.registry_url}/subjects", timeout=60).json()) == 2
"""


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    return build(tmp_path_factory.mktemp("wheel"))


def build(directory):
    return run("env", f"HEADRACE_HOMEPAGE={HOMEPAGE}", ROOT / "packaging/wheel", directory).strip()


@pytest.fixture(autouse=True)
def outside_the_checkout(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONPATH", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path / "venv/bin"), prepend=os.pathsep)


def run(*command):
    return subprocess.check_output(command, text=True)


def assert_three_nodes_serve_a_record(*headrace):
    assert run(*headrace, "dev", "run", "--nodes", "3", "sh", "-ec", ROUND_TRIP) == "EWR to IAH\n"


def assert_installation_works(directory):
    run("venv/bin/python", "-c", "from headrace import _engine; assert _engine.OPTIMIZED")
    assert_three_nodes_serve_a_record("venv/bin/headrace")
    shutil.copy(ROOT / "tests/testing/application.py", "test_application.py")
    (directory / "test_http.py").write_text(HTTP_TEST)
    subprocess.run(["venv/bin/pytest", "--tb=short"], check=True)


def test_pip_installs_the_wheel(wheel, tmp_path):
    run(sys.executable, "-m", "venv", "venv")
    run("venv/bin/pip", "install", wheel, "pytest")
    assert_installation_works(tmp_path)


def test_wheel_has_its_home_page_and_third_party_licenses(wheel):
    with zipfile.ZipFile(wheel) as archive:
        package = PathDistribution(zipfile.Path(archive, f"headrace-{__version__}.dist-info/"))
        files = package.metadata.get_all("License-File")
        texts = {file: package.read_text(f"licenses/{file}") for file in files}
        assert package.metadata.get_all("Project-URL") == [f"Homepage, {HOMEPAGE}"]
    assert "Apache License" in texts["LICENSE"]
    assert "pkg:cargo/tokio@" in texts["THIRD-PARTY-LICENSES.txt"]


def test_wheel_is_reproducible(wheel, tmp_path):
    assert filecmp.cmp(build(tmp_path), wheel, shallow=False)


def test_release_smoke_test_passes(wheel):
    assert run(ROOT / "packaging/smoke-test", wheel).endswith("EWR to IAH\n")


def test_uvx_runs_the_wheel(wheel):
    assert_three_nodes_serve_a_record("uvx", "-p", sys.executable, "--from", wheel, "headrace")


def test_oldest_allowed_dependencies_work(wheel, tmp_path):
    run("uv", "venv", "-p", sys.executable, "venv")
    oldest = ("--resolution", "lowest-direct", "-r", ROOT / "pyproject.toml")
    run("uv", "pip", "install", "-p", "venv/bin/python", *oldest, wheel, "pytest>=8")
    assert_installation_works(tmp_path)
    status, message = subprocess.getstatusoutput("venv/bin/headrace topic lost")  # noqa: S605
    assert status == 2
    assert message.endswith("(see `headrace topic --help`)")


def test_dependencies_resolve_with_stream_processors(tmp_path):
    """FastStream caps the version of Typer, and Flink that of protobuf."""
    (tmp_path / "others.in").write_text("faststream[cli,confluent]==0.7.8\napache-flink==2.3.0\n")
    run("uv", "pip", "compile", "--python-version", "3.11", ROOT / "pyproject.toml", "others.in")


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_pip_installs_from_git(tmp_path, monkeypatch):
    """Compiles the committed sources."""
    monkeypatch.setenv("CARGO_TARGET_DIR", str(cache_dir() / "target-pip"))
    run(sys.executable, "-m", "venv", "venv")
    run("venv/bin/pip", "install", f"git+{ROOT.as_uri()}", "pytest")
    assert_installation_works(tmp_path)
