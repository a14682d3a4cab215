"""The packaging scripts' checks of licenses. No artifact is built."""

import runpy
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

ROOT = Path(__file__).parents[2]


@pytest.fixture
def script(monkeypatch):
    """Return a function that loads a script of packaging/ as a module."""
    monkeypatch.setattr(sys, "path", [str(ROOT / "packaging"), *sys.path])
    return lambda name: SimpleNamespace(**runpy.run_path(str(ROOT / "packaging" / name)))


def test_licenses_of_the_wheel():
    texts = subprocess.check_output([ROOT / "packaging/components.py", "wheel"], text=True)
    for name in ("cargo/tokio", "cargo/wasmi", "generic/rust-std", "generic/aws-lc"):
        assert f"\npkg:{name}" in texts
    # The copyright holders of jemalloc, LZ4, uPlot and Kafka.
    for holder in ("Jason Evans", "Yann Collet", "Leon Sorokin", "The Apache Software Foundation"):
        assert holder in texts
    assert "pkg:cargo/proptest" not in texts


def test_vendored_files_are_known():
    """Add a new one to `wheel_components` in packaging/components.py."""
    command = ["git", "ls-files", "*.min.*", "*.proto", "*.woff*", ":!tests"]
    files = subprocess.check_output(command, cwd=ROOT, text=True).split()
    assert {Path(file).name.split(".")[0] for file in files} == {"htmx", "hx-sse", "uPlot"}


@pytest.mark.parametrize("expression", ["MIT", "MIT AND Apache-2.0", "Apache-2.0 OR MIT AND ISC"])
def test_library_without_a_text_fails(script, expression):
    with pytest.raises(SystemExit, match="example has no license text"):
        script("components.py").library("example", expression)


def test_python_package_without_a_text_fails(script, tmp_path):
    python_packages = script("components.py").python_packages
    info = tmp_path / "example-1.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Name: example\nVersion: 1\nLicense-Expression: MIT\n")
    with pytest.raises(SystemExit, match="example@1 has no license text"):
        list(python_packages(tmp_path))
    (info / "COPYING").write_text("terms")
    (package,) = python_packages(tmp_path)
    assert script("parts").sbom_entry(package)["licenses"] == [{"expression": "MIT"}]


def test_debian_package_needs_the_package_that_holds_its_copyright_file(script, tmp_path):
    debian_package = script("parts").debian_package
    docs = tmp_path / "usr/share/doc"
    docs.mkdir(parents=True)
    (docs / "example").symlink_to("base")
    with pytest.raises(SystemExit, match="example@1 has no license text"):
        debian_package("example", "1", tmp_path)
    (docs / "base").mkdir()
    (docs / "base/copyright").write_text("Files: *\nLicense: GPL-2+\n")
    assert debian_package("example", "1", tmp_path).license == ["GPL-2+"]


def test_unknown_library_in_the_manual_fails(script, tmp_path):
    manual_components = script("components.py").manual_components
    (tmp_path / "index.html").touch()
    declared = tmp_path / "assets/javascripts/LICENSE"
    declared.parent.mkdir(parents=True)
    declared.write_text("Package: rxjs@7.8.2\n")
    assert "rxjs" in {component.name for component in manual_components(tmp_path)}
    declared.write_text("Package: rxjs@7.8.2\nPackage: example@1.0.0\n")
    with pytest.raises(SystemExit, match="add example to THEME_LIBRARIES"):
        list(manual_components(tmp_path))
