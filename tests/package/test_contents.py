"""Contents and dependencies of the deb and the rpm."""

from __future__ import annotations

import ast
import importlib
import json
import re
import subprocess
from pathlib import Path

import pytest

from support.hosts.singlehost import newest_package

ROOT = Path(__file__).parents[2]
HOME = ROOT / "build/stage/opt/headrace"
RPM = "headrace-[0-9]*.rpm"
NEEDRESTART = "/etc/needrestart/conf.d/headrace.conf"
REQUIRED = (
    NEEDRESTART,
    "/usr/bin/headrace",
    "/opt/headrace/bin/headrace",
    "/usr/share/doc/headrace/THIRD-PARTY-LICENSES.txt",
    "/usr/share/man/man1/headrace.1.gz",
    "/usr/lib/sysusers.d/headrace.conf",
)


def output(*command: str) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def deb_files() -> set[str]:
    lines = output("dpkg-deb", "-c", str(newest_package())).splitlines()
    return {line.split()[5].removeprefix(".") for line in lines if not line.endswith("/")}


def rpm_files() -> set[str]:
    return set(output("rpm", "-qlp", str(newest_package(RPM))).splitlines())


def product_files(files: set[str]) -> set[str]:
    return {f for f in files if f.startswith("/opt/") and "__pycache__" not in f}


@pytest.mark.parametrize("files", [deb_files, rpm_files])
def test_package_contains_the_required_files(files):
    paths = files()
    for path in REQUIRED:
        assert path in paths
    for unit in ("headrace.service", "headrace-tuner.service"):
        assert any(f.endswith(f"systemd/system/{unit}") for f in paths)
    assert any(f.endswith("headrace/_engine.abi3.so") for f in paths)


@pytest.mark.parametrize("files", [deb_files, rpm_files])
def test_package_contains_the_documentation_site(files):
    paths = files()
    assert "/usr/share/doc/headrace/html" in paths
    assert any(path.endswith("/headrace/console/manual/index.html") for path in paths)
    assert (ROOT / "build/stage/usr/share/doc/headrace/html/index.html").is_file()


@pytest.mark.parametrize("files", [deb_files, rpm_files])
def test_package_omits_unused_files(files):
    unused = re.compile(
        r"site-packages/(rich|pygments|markdown_it|mdurl)|/classic/|\.(js|css)\.map$"
    )
    assert [path for path in files() if unused.search(path)] == []


@pytest.mark.parametrize("files", [deb_files, rpm_files])
def test_package_installs_only_under_expected_prefixes(files):
    allowed = ("/opt/headrace", "/etc/headrace", "/var/lib/headrace", "/usr/", "/lib/systemd/")
    assert [path for path in files() if not path.startswith(allowed)] == [NEEDRESTART]


def test_only_the_rpm_holds_the_configuration():
    # dpkg would prompt on upgrades, whereas rpm silently keeps an edited file (noreplace).
    query = "[%{FILEFLAGS:fflags} %{FILENAMES}\n]"
    flagged = output("rpm", "-qp", "--qf", query, str(newest_package(RPM))).splitlines()
    assert "cn /etc/headrace/headrace.yaml" in flagged
    assert [path for path in deb_files() if path.startswith("/etc/headrace")] == []


def test_both_formats_hold_the_same_product():
    # rpm also lists directories.
    assert product_files(deb_files()) <= product_files(rpm_files())


def test_no_file_contains_the_build_path():
    stage = ROOT / "build/stage"
    assert stage.is_dir(), "the staging directory is missing; run make deb"
    command = ["grep", "-rIl", "--exclude-dir=__pycache__", str(ROOT), str(stage)]
    grep = subprocess.run(command, check=False, capture_output=True, text=True)
    assert grep.stdout == ""


def test_no_binary_needs_glibc_newer_than_2_34():
    """RHEL 9 and Amazon Linux 2023 have the oldest supported glibc."""
    programs = [HOME / "python/bin/python3.13", *HOME.rglob("*.so*")]
    assert len(programs) > 50
    for program in programs:
        needed = re.findall(r"GLIBC_([0-9.]+)", output("objdump", "-T", str(program)))
        newest_needed = max((tuple(map(int, v.split("."))) for v in needed), default=(0,))
        assert newest_needed <= (2, 34), program


def test_packages_do_not_depend_on_system_python():
    depends = output("dpkg-deb", "--field", str(newest_package()), "Depends")
    requires = output("rpm", "-qp", "--requires", str(newest_package(RPM)))
    assert "python" not in depends + requires
    assert "libc6 (>= 2.34)" in depends
    assert "glibc >= 2.34" in requires


def test_sbom_lists_packages_crates_and_linked_libraries():
    parts = json.loads((ROOT / "build/stage/usr/share/doc/headrace/parts.cdx.json").read_text())
    versioned = {part["purl"].split("@")[0] for part in parts["components"] if "version" in part}
    assert {"pkg:pypi/fastapi", "pkg:cargo/tokio", "pkg:cargo/jiter"} <= versioned
    assert "pkg:cargo/libfuzzer-sys" not in versioned
    assert {f"pkg:generic/{name}" for name in ("openssl", "zlib", "htmx")} <= versioned
    names = {part["name"] for part in parts["components"]}
    packages = {"libbz2": "bzip2", "libcrypto": "openssl", "libssl": "openssl", "libz": "libzlib"}
    libraries = {re.split(r"[-.]", path.name)[0] for path in HOME.rglob("lib*.so*")}
    assert "libffi" in libraries
    assert {packages.get(library, library) for library in libraries} <= names


def test_every_component_has_a_license_and_its_text():
    docs = ROOT / "build/stage/usr/share/doc/headrace"
    texts = (docs / "THIRD-PARTY-LICENSES.txt").read_text()
    for part in json.loads((docs / "parts.cdx.json").read_text())["components"]:
        assert part["licenses"], part
        assert f"\n{part['purl']} (" in texts
    assert "pkg:generic/rxjs" in (docs / "html/THIRD-PARTY-LICENSES.txt").read_text()


def test_binaries_need_only_the_c_and_cpp_runtimes_from_the_host():
    bundled = {path.name for path in HOME.rglob("lib*.so*")}
    host = re.compile(r"(lib(c|m|dl|rt|util|pthread|gcc_s|stdc\+\+)|ld-linux-[\w-]+)\.so\.\d")
    for program in [HOME / "python/bin/python3.13", *HOME.rglob("*.so*")]:
        needed = set(re.findall(r"NEEDED +(\S+)", output("objdump", "-p", str(program))))
        assert [name for name in needed - bundled if not host.fullmatch(name)] == [], program


def test_bundled_python_has_every_system_call_that_the_product_uses():
    """It is built against an old glibc, so it lacks newer wrappers such as `os.pidfd_open`."""
    modules = ("fcntl", "mmap", "os", "resource", "select", "signal")
    used = {
        ast.unparse(node)
        for source in (ROOT / "broker/headrace").rglob("*.py")
        for node in ast.walk(ast.parse(source.read_text()))
        if isinstance(node, ast.Attribute)
        and ast.unparse(node.value) in modules
        and hasattr(importlib.import_module(node.value.id), node.attr)
    }
    assert "os.fsync" in used
    script = "\n".join([f"import {', '.join(modules)}", *sorted(used)])
    subprocess.run([HOME / "python/bin/python3", "-IBc", script], check=True)


def test_packaged_engine_is_the_tested_build():
    def build_id(engine: Path) -> str:
        return re.search(r"Build ID: (\w+)", output("readelf", "--notes", str(engine)))[1]

    packaged = next(HOME.rglob("_engine.abi3.so"))
    assert build_id(packaged) == build_id(ROOT / "broker/headrace/_engine.abi3.so")
