"""`make build` and `make test` must be able to share their compiled crates."""

import re
import subprocess
import tomllib
from pathlib import Path

ENGINE = Path(__file__).parents[2] / "broker/engine"


def crates_with_features(*selection):
    command = ["cargo", "tree", "--locked", "--prefix", "none", "--format", "{p} [{f}]"]
    output = subprocess.check_output([*command, *selection], cwd=ENGINE, text=True)
    return {line.removesuffix(" (*)") for line in output.splitlines()}


def test_test_dependencies_enable_no_further_features():
    """Otherwise the engine compiles twice. Enable the features in crates/pybridge/Cargo.toml."""
    built = crates_with_features("--package", "headrace-pybridge", "--edges", "no-dev")
    assert built - crates_with_features("--workspace") == set()


def test_development_build_overrides_the_workspace_crates_only():
    config = tomllib.loads((ENGINE / ".cargo/development.toml").read_text())
    crates = {f"headrace-{path.name}" for path in (ENGINE / "crates").iterdir()}
    shared = {"headrace-env", "headrace-wire"}
    assert config["profile"]["release"].keys() == {"package"}
    assert config["profile"]["release"]["package"].keys() == crates - shared


def test_no_rust_test_is_in_a_disabled_target():
    """Crates turn off their empty test targets, which Cargo would still compile."""
    patterns = {"test": r"(?m)^ *#\[(tokio::)?test\b", "doctest": r"//[/!] ```(rust)?\n"}
    for manifest in ENGINE.glob("crates/*/Cargo.toml"):
        library = tomllib.loads(manifest.read_text()).get("lib", {})
        for file in manifest.parent.glob("src/**/*.rs"):
            source = re.sub(r"(?s)```text\n.*?```", "", file.read_text())
            for target, pattern in patterns.items():
                assert library.get(target, True) or not re.search(pattern, source), (target, file)
