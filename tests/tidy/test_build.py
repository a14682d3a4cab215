"""Builds and checkouts share their compiled crates, and never get a stale one."""

import os
import re
import shutil
import subprocess
import tomllib
from pathlib import Path

ROOT = Path(__file__).parents[2]
ENGINE = ROOT / "broker/engine"
READS_CHECKOUT = 'const _: &str = env!("HEADRACE_CHECKOUT", "run Cargo in broker/engine");'


def crates_with_features(*selection):
    command = ["cargo", "tree", "--locked", "--prefix", "none", "--format", "{p} [{f}]"]
    output = subprocess.check_output([*command, *selection], cwd=ENGINE, text=True)
    return {line.removesuffix(" (*)") for line in output.splitlines()}


def test_test_dependencies_enable_no_further_features():
    """Otherwise the engine compiles twice. Enable the features in crates/pybridge/Cargo.toml."""
    built = crates_with_features("--package", "headrace-pybridge", "--edges", "no-dev")
    assert built - crates_with_features("--workspace") == set()


def test_development_build_overrides_only_cluster_its_dependents_and_test_tools():
    """A crate compiles twice if it, or any of its dependencies, has other settings."""
    config = tomllib.loads((ENGINE / ".cargo/development.toml").read_text())
    tree = crates_with_features("--workspace", "--edges=no-dev", "--invert=headrace-cluster")
    dependents = {line.split()[0] for line in tree}
    test_tools = {"headrace-history", "headrace-sim-runtime"}
    assert config["profile"]["release"].keys() == {"package"}
    assert config["profile"]["release"]["package"].keys() == dependents | test_tools


def test_every_crate_depends_on_the_path_of_the_checkout():
    for manifest in ENGINE.glob("crates/*/Cargo.toml"):
        dependencies = tomllib.loads(manifest.read_text()).get("dependencies", {})
        if not any(name.startswith("headrace-") for name in dependencies):
            assert READS_CHECKOUT in (manifest.parent / "src/lib.rs").read_text(), manifest


def test_shared_target_directory_has_no_stale_crate(tmp_path, monkeypatch):
    monkeypatch.setenv("CARGO_TARGET_DIR", str(tmp_path / "target"))
    monkeypatch.delenv("MAKEFLAGS", raising=False)
    for name in "ab":
        shutil.copytree(ENGINE / ".cargo", tmp_path / name / ".cargo")
        (tmp_path / name / "src").mkdir()
        (tmp_path / name / "Cargo.toml").write_text('[package]\nname = "app"\nedition = "2021"')
        source = f'{READS_CHECKOUT} fn main() {{ print!("{name}") }}'
        (tmp_path / name / "src/main.rs").write_text(source)
        os.utime(tmp_path / name / "src/main.rs", (1, 1))

    def run(name, *command):
        return subprocess.check_output(command, cwd=tmp_path / name, text=True)

    assert [run(name, "cargo", "run") for name in "aba"] == ["a", "b", "a"]

    refresh = (ROOT / "tools/refresh-sources", tmp_path / "target", "0.0.0", "src")
    run("a", *refresh)
    assert run("a", "cargo", "run") == "a"
    run("a", *refresh)
    assert '"fresh":true' in run("a", "cargo", "build", "--message-format=json")
    (tmp_path / "b/src/main.rs").rename(tmp_path / "a/src/main.rs")
    run("a", *refresh)
    assert run("a", "cargo", "run") == "b"


def test_rust_clients_share_one_build_of_librdkafka():
    """Otherwise it compiles twice. Align the versions with `cargo update --precise`."""
    profiles, versions = [], []
    for crate in (ROOT / "tests/clients/rdkafka", ROOT / "bench/load"):
        profiles.append(tomllib.loads((crate / "Cargo.toml").read_text())["profile"])
        locked = tomllib.loads((crate / "Cargo.lock").read_text())["package"]
        versions.append({package["name"]: package["version"] for package in locked})
    assert profiles[0] == profiles[1]
    for name in versions[0].keys() & versions[1].keys():
        assert versions[0][name] == versions[1][name], name


def test_no_rust_test_is_in_a_disabled_target():
    """Crates turn off their empty test targets, which Cargo would still compile."""
    patterns = {"test": r"(?m)^ *#\[(tokio::)?test\b", "doctest": r"//[/!] ```(rust)?\n"}
    for manifest in ENGINE.glob("crates/*/Cargo.toml"):
        library = tomllib.loads(manifest.read_text()).get("lib", {})
        for file in manifest.parent.glob("src/**/*.rs"):
            source = re.sub(r"(?s)```text\n.*?```", "", file.read_text())
            for target, pattern in patterns.items():
                assert library.get(target, True) or not re.search(pattern, source), (target, file)
