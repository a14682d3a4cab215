"""Forbid import cycles between sibling modules of the engine's crates.

An import counts for the two siblings that contain its source and its target, at any depth. A
module may use items that its parent defines. Items that the parent re-exports count for the child
that defines them.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import pytest

CRATES = Path(__file__).parents[2] / "broker/engine/crates"

# A parent module, and those of its children that may import each other. Do not add entries.
PERMITTED_CYCLES = [
    ("controller", "command image"),
    ("env", "direct real"),
    ("raft", "entry source"),
    ("txn", "api records state"),
    ("txn::coordinator", "partitions writes"),
    ("wire", "generated message"),
    ("wire", "reader records writer"),
]

Module = tuple[str, ...]
Binding = tuple[str, Module]

COMMENT_OR_LITERAL = re.compile(
    r"""//[^\n]*|r(#+)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])'""", re.DOTALL
)
INLINE_TESTS = re.compile(
    r"^#\[cfg\(test\)\]\s*(?:pub\S* )?mod \w+ \{.*?^\}", re.DOTALL | re.MULTILINE
)
USE = re.compile(r"\buse ([^;]+);")
PATH = re.compile(r"(?<![\w:])\w+(?:::\w+)+")


def read_modules(src: Path) -> dict[Module, str]:
    """Return the code of each module, without comments, literals and tests."""
    modules = {(): ""}
    for path in sorted(src.rglob("*.rs")):
        parts = path.relative_to(src).with_suffix("").parts
        if any(part in ("test", "tests", "testing") for part in parts):
            continue
        module = parts[:-1] if parts[-1] in ("lib", "mod") else parts
        modules[module] = INLINE_TESTS.sub("", COMMENT_OR_LITERAL.sub("", path.read_text()))
    return modules


def expand(tree: str) -> list[Binding]:
    """Return the bound name and the path of each item of a `use` tree."""
    while group := re.search(r"([\w:]*)\{([^{}]*)\}", tree):
        items = [group[1] + item.strip() for item in group[2].split(",") if item.strip()]
        tree = tree.replace(group[0], ",".join(items), 1)
    bindings = []
    for item in tree.split(","):
        path, _, alias = item.strip().partition(" as ")
        segments = tuple(path.removesuffix("::self").split("::"))
        bindings.append((alias or segments[-1], segments))
    return bindings


def resolve(uses: dict[Module, list[Binding]], module: Module, path: Module) -> Module | None:
    """Return the module that defines `path`, or None if it is in another crate."""
    for index, name in enumerate(path):
        imported = dict(uses[module]).get(name)
        if name == "crate":
            module = ()
        elif name == "super":
            if not module:
                return None  # An inline module of the crate root.
            module = module[:-1]
        elif (*module, name) in uses:
            module = (*module, name)
        elif imported and imported[0] != name:
            return resolve(uses, module, imported + path[index + 1 :])
        elif name != "self":
            return module if index else None
    return module


def imports(modules: dict[Module, str]) -> Iterator[tuple[Module, Module]]:
    """Yield each module with every module that defines an item it names."""
    uses = {
        module: [binding for tree in USE.findall(code) for binding in expand(tree)]
        for module, code in modules.items()
    }

    for module, code in modules.items():
        inline = [tuple(path.split("::")) for path in PATH.findall(USE.sub("", code))]
        for path in [path for _, path in uses[module]] + inline:
            if (target := resolve(uses, module, path)) is not None:
                yield module, target


def cycles(src: Path) -> set[tuple[str, str]]:
    """Return each cycle as its parent module and the sorted names of its members."""
    reaches: dict[Module, set[Module]] = defaultdict(set)
    for source, target in imports(read_modules(src)):
        pairs = zip(source, target, strict=False)
        differences = [depth for depth, (a, b) in enumerate(pairs, 1) if a != b]
        if differences:
            reaches[source[: differences[0]]].add(target[: differences[0]])
    for via, onward in reaches.items():
        for targets in reaches.values():
            if via in targets:
                targets.update(onward)
    return {
        (
            "::".join((src.parent.name, *module[:-1])),
            " ".join(sorted(other[-1] for other in targets if module in reaches.get(other, ()))),
        )
        for module, targets in reaches.items()
        if module in targets
    }


@pytest.mark.parametrize("src", sorted(CRATES.glob("*/src")), ids=lambda src: src.parent.name)
def test_sibling_modules_do_not_import_each_other(src):
    forbidden = [
        (parent, members)
        for parent, members in sorted(cycles(src))
        if not any(
            parent == permitted_parent and set(members.split()) <= set(permitted.split())
            for permitted_parent, permitted in PERMITTED_CYCLES
        )
    ]
    assert not forbidden


@pytest.mark.parametrize(
    ("code", "is_cycle"),
    [
        ("use crate::a::A;", True),
        ("use crate::{Root, a::{self as first}};", True),
        ("use super::super::A;", True),
        ("fn f() { crate::a::g() }", True),
        ("use crate::Root;", False),
        ("use other::a::A;", False),
        ('// crate::a::A\nconst S: &str = "crate::a::A";', False),
        ("#[cfg(test)]\nmod tests {\n    use crate::a::A;\n}", False),
    ],
)
def test_cycle_detection(tmp_path, code, is_cycle):
    src = tmp_path / "demo/src"
    (src / "b").mkdir(parents=True)
    (src / "lib.rs").write_text("pub use a::A;\npub struct Root;")
    (src / "a.rs").write_text("use crate::b::B;")
    (src / "b/mod.rs").write_text("pub struct B;")
    (src / "b/inner.rs").write_text(code)
    assert cycles(src) == ({("demo", "a b")} if is_cycle else set())
