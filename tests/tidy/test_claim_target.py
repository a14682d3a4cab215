"""Clones that share a Cargo target directory, with a real workspace of two small crates."""

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.nodes.devcluster import ROOT

PACKAGE = '[package]\nname = "headrace-{}"\nedition = "2021"\n'
LIBRARY, MAIN, SHARED = "lib/src/lib.rs", "app/src/main.rs", "shared.rs"
FILES = {
    "Cargo.toml": '[workspace]\nmembers = ["app", "lib"]\nresolver = "2"\n',
    "lib/Cargo.toml": PACKAGE.format("lib"),
    "app/Cargo.toml": PACKAGE.format("app") + '[dependencies]\nheadrace-lib.path = "../lib"\n',
    LIBRARY: 'pub const TEXT: &str = "one";',
    MAIN: 'fn main() { print!("{}", headrace_lib::TEXT) }',
    SHARED: "one",
}
EDITED = {LIBRARY: 'pub const TEXT: &str = "two";'}
BOTH = {"headrace_lib", "headrace-app"}


class Clone:
    def __init__(self, root, changes):
        self.root, self.target = root, root.parent / "target"
        self.write(FILES | changes)

    def write(self, files):
        for name, text in files.items():
            path = self.root / "broker/engine" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)

    def claim(self, *options):
        command = [sys.executable, ROOT / "tools/claim_target.py", self.target, *options]
        subprocess.run(command, cwd=self.root, check=True)

    def cargo(self):
        """Return the program's output and the crates that were compiled."""
        output = subprocess.check_output(
            ["cargo", "build", "--offline", "--message-format=json"],
            cwd=self.root / "broker/engine",
            env={**os.environ, "CARGO_TARGET_DIR": str(self.target), "MAKEFLAGS": ""},
        )
        messages = [json.loads(line) for line in output.splitlines()]
        compiled = {m["target"]["name"] for m in messages if m.get("fresh") is False}
        return subprocess.check_output([self.target / "debug/headrace-app"], text=True), compiled

    def make(self):
        self.claim()
        result = self.cargo()
        self.claim("--built")
        return result


@pytest.fixture
def clone(tmp_path, monkeypatch):
    monkeypatch.setenv("CI", "true")
    return lambda name, changes=None: Clone(tmp_path / name, changes or {})


def test_new_clone_compiles_only_what_differs(clone):
    assert clone("a").make() == ("one", BOTH)
    assert clone("b").make() == ("one", set())
    assert clone("c", {MAIN: FILES[MAIN].replace("{}", "{}!")}).make() == ("one!", {"headrace-app"})


def test_clone_with_older_files_does_not_get_the_crates_of_another(clone):
    older, newer = clone("a", EDITED), clone("b")
    assert newer.make()[0] == "one"
    assert older.make()[0] == "two"
    assert newer.make()[0] == "one"


def test_crates_that_were_compiled_after_the_record_are_not_reused(clone):
    first = clone("a")
    first.make()
    first.write(EDITED)
    assert first.cargo()[0] == "two"
    assert clone("b").make()[0] == "one"


def test_edit_that_was_recorded_but_not_compiled_is_compiled(clone):
    first = clone("a")
    first.make()
    first.write(EDITED)
    first.claim()
    assert clone("b", EDITED).make()[0] == "two"


def test_file_outside_its_crate_is_read_from_the_current_clone(clone):
    include = {LIBRARY: 'pub const TEXT: &str = include_str!("../../shared.rs");'}
    assert clone("a", include).make()[0] == "one"
    assert clone("b", include | {SHARED: "two"}).make()[0] == "two"


def test_path_of_another_clone_is_not_kept(clone):
    path = {LIBRARY: 'pub const TEXT: &str = env!("CARGO_MANIFEST_DIR");'}
    clone("a", path).make()
    second = clone("b", path)
    assert second.make()[0] == str(second.root / "broker/engine/lib")


def test_clone_outside_ci_inherits_nothing_and_keeps_its_modification_times(clone, monkeypatch):
    clone("a").make()
    second = clone("b")
    monkeypatch.delenv("CI")
    source = second.root / "broker/engine" / LIBRARY
    modified_ns = source.stat().st_mtime_ns
    assert second.make() == ("one", BOTH)
    assert source.stat().st_mtime_ns == modified_ns


def test_crates_that_another_clone_compiled_without_make_are_not_reused(clone):
    first = clone("a")
    first.make()
    assert clone("b", EDITED).cargo()[0] == "two"
    first.make()
    assert clone("c").make()[0] == "one"


def test_file_that_was_moved_into_place_is_compiled(clone):
    first = clone("a", {"new.rs": EDITED[LIBRARY]})
    first.make()
    (first.root / "broker/engine/new.rs").rename(first.root / "broker/engine" / LIBRARY)
    first.claim()
    assert clone("b", EDITED).make()[0] == "two"


def test_backup_that_was_restored_during_a_build_is_compiled(clone):
    first = clone("a")
    first.make()
    source = first.root / "broker/engine" / LIBRARY
    backup = source.rename(first.root / "backup")
    first.write(EDITED)
    assert first.cargo()[0] == "two"
    backup.rename(source)
    first.claim("--built")
    assert clone("b").make()[0] == "one"


def test_engine_library_is_never_reused(clone):
    bridge = {
        "lib/Cargo.toml": PACKAGE.format("pybridge") + '[lib]\nname = "headrace_lib"\n',
        "app/Cargo.toml": FILES["app/Cargo.toml"].replace("headrace-lib", "headrace-pybridge"),
    }
    clone("a", bridge).make()
    assert clone("b", bridge).make() == ("one", BOTH)


@pytest.mark.parametrize("text", ["", "null", '{"a": 1}'])
def test_damaged_record_makes_a_clone_compile_everything(clone, text):
    first = clone("a")
    first.make()
    (first.target / "sources.json").write_text(text)
    assert clone("b").make() == ("one", BOTH)


def test_parallel_make_targets_can_claim_at_once(clone):
    first = clone("a")
    for number in range(500):
        (first.target / f"release/.fingerprint/headrace-{number}").mkdir(parents=True)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(Clone.claim, [first] * 4))
    assert not list(first.target.glob("release/.fingerprint/*"))
