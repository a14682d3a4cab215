#!/usr/bin/env python3
"""Find the third-party components of the artifacts, and fail if one has no license text.

packaging/components.py wheel                   print the licenses of the wheel
packaging/components.py manual SITE_DIR         print the licenses of the documentation site
packaging/components.py airgap SITE_PACKAGES    print the licenses of Ansible's environment
packaging/components.py tables SITE_PACKAGES    print the licenses of headrace-tables' libraries
"""

import html
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from importlib.metadata import Distribution
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
ENGINE = ROOT / "broker/engine"
STATIC = ROOT / "broker/headrace/console/static"
TEXTS = ROOT / "packaging/licenses"
NOTICES = "THIRD-PARTY-LICENSES.txt"
TARGETS = ("x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu")
LICENSE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# Code in these directories is not linked. zstd is used under its BSD license, not the GPL.
NOT_APPLICABLE = re.compile(r"(^|/)(contrib|examples|programs|tests)/|zstd/COPYING|\.(rs|py)$")
# C libraries in the engine: the crate that vendors each one, its license file there and its license
# if that differs from the crate's.
VENDORED = [
    ("aws-lc", "aws-lc-sys", "aws-lc/LICENSE", None),
    ("jemalloc", "tikv-jemalloc-sys", "jemalloc/COPYING", "BSD-2-Clause"),
    ("lz4", "lz4-sys", "liblz4/lib/LICENSE", "BSD-2-Clause"),
    ("zstd", "zstd-sys", "zstd/LICENSE", "BSD-3-Clause"),
]
# What the theme of the documentation site bundles in its scripts and style sheets.
THEME_LIBRARIES = {
    "clipboard": "MIT",
    "escape-html": "MIT",
    "focus-visible": "W3C-20150513",
    "lucide": "ISC AND MIT",
    "material-design-color": "MIT",
    "material-design-icons": "Apache-2.0",
    "octicons": "MIT",
    "preact": "MIT",
    "rxjs": "Apache-2.0",
    "tiny-emitter": "MIT",
    "tslib": "0BSD",
}


@dataclass(frozen=True)
class Component:
    ecosystem: str
    name: str
    version: str | None
    # An SPDX expression, or a list of names if the component declares none.
    license: str | list[str]
    texts: dict[str, str]

    def __post_init__(self) -> None:
        if not any(text.strip() for text in self.texts.values()):
            sys.exit(f"{self.purl} has no license text; see packaging/licenses/README.md")

    @property
    def purl(self) -> str:
        return f"pkg:{self.ecosystem}/{self.name}" + (f"@{self.version}" if self.version else "")


def read_texts(directory: Path, files: Iterable[Path]) -> dict[str, str]:
    """Return the contents of the files that exist, by their path within `directory`."""
    return {
        str(file.relative_to(directory)): file.read_text("utf-8", "replace")
        for file in sorted(files)
        if file.is_file()
    }


def license_texts(directory: Path) -> dict[str, str]:
    """Return a package's license files, including those of the code that it vendors."""
    paths = (file.relative_to(directory) for file in directory.rglob("*"))
    files = [
        directory / path
        for path in paths
        if any(map(LICENSE_FILE.match, path.parts)) and not NOT_APPLICABLE.search(str(path))
    ]
    return read_texts(directory, files)


def stored_texts(name: str, expression: str = "") -> dict[str, str]:
    """Return this repository's texts for a component that ships none."""
    texts = read_texts(TEXTS, [TEXTS / f"{name}.txt"])
    # Unlike the MIT and BSD licenses, the Apache License names no copyright holder.
    if " AND " not in expression and "Apache-2.0" in expression.split(" OR "):
        texts["Apache-2.0"] = (ROOT / "LICENSE").read_text("utf-8")
    return texts


def library(name: str, expression: str, version: str | None = None) -> Component:
    """Return a component that no package metadata describes."""
    return Component("generic", name, version, expression, stored_texts(name, expression))


def stated_version(file: Path, pattern: bytes) -> str | None:
    match = re.search(pattern, file.read_bytes())
    return match[1].decode() if match else None


def rust_tool(*command: str) -> str:
    environment = {**os.environ, "PATH": f"{Path.home()}/.cargo/bin:{os.environ['PATH']}"}
    return subprocess.check_output(command, cwd=ENGINE, env=environment, encoding="utf-8")


def crates(selected: set[tuple[str, str]], *options: str) -> Iterator[Component]:
    """Yield the third-party crates among the (name, version) pairs, downloading their sources."""
    metadata = json.loads(rust_tool("cargo", "metadata", "-q", "--format-version=1", *options))
    packages = {(each["name"], each["version"]): each for each in metadata["packages"]}
    for name, version in sorted(selected):
        package = packages[name, version]
        if package["source"]:
            expression = re.sub(r" */ *", " OR ", package["license"] or f"LicenseRef-{name}")
            texts = license_texts(Path(package["manifest_path"]).parent)
            texts = texts or stored_texts(name, expression)
            yield Component("cargo", name, version, expression, texts)


def engine_crates(engine: Path) -> Iterator[Component]:
    """Yield the crates that are linked into the engine on either architecture."""
    workspace = ("--locked", f"--manifest-path={engine / 'Cargo.toml'}")
    tree = rust_tool(
        *("cargo", "tree", "-q", *workspace, "--package=headrace-pybridge", "--color=never"),
        *("--edges=normal,no-proc-macro", "--prefix=none"),
        *(f"--target={target}" for target in TARGETS),
    )
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    return crates(linked, *workspace, *(f"--filter-platform={target}" for target in TARGETS))


def rust_standard_library() -> Component:
    expression = "MIT OR Apache-2.0"
    texts = stored_texts("rust-std", expression)
    # Official toolchains list the library's copyright holders; a distribution's may not.
    docs = Path(rust_tool("rustc", "--print=sysroot").strip(), "share/doc/rust")
    for page in read_texts(docs, [docs / "COPYRIGHT-library.html"]).values():
        text = html.unescape(re.sub(r"<[^>]+>", "", page))
        texts["COPYRIGHT"] = re.sub(r"\n\s*\n", "\n\n", text)
    texts |= read_texts(docs, [docs / "licenses/Unicode-3.0.txt"])
    version = rust_tool("rustc", "--version").split()[1]
    return Component("generic", "rust-std", version, expression, texts)


def wheel_components(engine: Path = ENGINE) -> Iterator[Component]:
    """Yield everything in the Headrace wheel that comes from another project."""
    linked = list(engine_crates(engine))
    yield from linked
    by_name = {crate.name: crate for crate in linked}
    for name, crate_name, file, expression in VENDORED:
        crate = by_name[crate_name]
        version = re.search(r"\+.*?(\d+\.\d+\.\d+)", crate.purl)
        texts = {file: crate.texts.get(file, "")}
        yield Component(
            "generic", name, version[1] if version else None, expression or crate.license, texts
        )
    yield rust_standard_library()
    # The codec is generated from Kafka's message schemas. protox embeds the well-known types.
    yield library("kafka", "Apache-2.0")
    yield library("google-protobuf", "BSD-3-Clause")
    for name, expression, script, pattern in (
        ("htmx", "0BSD", "htmx.min.js", rb'version ?[:=] ?"([^"]+)"'),
        ("uPlot", "MIT", "uPlot.iife.min.js", rb"\(v([\d.]+)\)"),
    ):
        texts = read_texts(STATIC, [STATIC / f"{name}.LICENSE"])
        yield Component(
            "generic", name.lower(), stated_version(STATIC / script, pattern), expression, texts
        )


def declared_crates(sbom: dict[str, Any]) -> list[Component]:
    """Return the crates in another wheel's SBOM (PEP 770), whose license texts the wheel lacks."""
    parts = [
        (part["name"], part["version"], part["bom-ref"].partition("#")[0])
        for part in sbom.get("components", [])
        if part.get("bom-ref", "").startswith("registry+") and part.get("scope") != "excluded"
    ]
    if not parts:
        return []
    manifest = '[workspace]\n[package]\nname = "sources"\n[lib]\npath = "lib.rs"\n[dependencies]\n'
    # Cargo downloads a yanked version only if the lock file lists it.
    lock = "version = 3\n"
    for index, (name, version, source) in enumerate(parts):
        exact = f'package = "{name}", version = "={version.partition("+")[0]}"'
        manifest += f"crate{index} = {{ {exact}, default-features = false }}\n"
        lock += f'[[package]]\nname = "{name}"\nversion = "{version}"\nsource = "{source}"\n'
    with tempfile.TemporaryDirectory() as work:
        Path(work, "Cargo.toml").write_text(manifest)
        Path(work, "Cargo.lock").write_text(lock)
        return list(crates({part[:2] for part in parts}, f"--manifest-path={work}/Cargo.toml"))


def python_license(package: Distribution) -> str | list[str]:
    fields = package.metadata
    if "License-Expression" in fields:
        return fields["License-Expression"]
    classifiers = fields.get_all("Classifier") or []
    names = [each.split(" :: ")[-1] for each in classifiers if each.startswith("License ::")]
    return names or fields.get_all("License") or ["See the license text"]


def python_packages(site: Path) -> Iterator[Component]:
    """Yield the installed packages and the crates that they link."""
    for info in sorted(site.glob("*.dist-info")):
        package = Distribution.at(info)
        name = package.name.lower()
        if name not in {"headrace", "headrace-tables"}:
            texts = license_texts(info) or stored_texts(name)
            yield Component("pypi", name, package.version, python_license(package), texts)
            for sbom in sorted(info.glob("sboms/*.json")):
                yield from declared_crates(json.loads(sbom.read_bytes()))


def manual_components(manual: Path) -> Iterator[Component]:
    """Yield the theme and its libraries. The theme must declare no other library."""
    declared = (manual / "assets/javascripts/LICENSE").read_text("utf-8")
    if unknown := set(re.findall(r"Package: (.+)@", declared)) - set(THEME_LIBRARIES):
        sys.exit(f"add {', '.join(sorted(unknown))} to THEME_LIBRARIES in {__file__}")
    version = stated_version(manual / "index.html", rb"zensical-([\d.]+)")
    yield library("zensical", "MIT", version)
    for name, expression in THEME_LIBRARIES.items():
        yield library(name, expression)


def unique(components: Iterable[Component]) -> list[Component]:
    by_purl = {component.purl: component for component in components}
    return [by_purl[purl] for purl in sorted(by_purl)]


def notices(components: Iterable[Component]) -> str:
    """Return the license texts, each once, headed by the components that it applies to."""
    sections: dict[str, tuple[str, list[str]]] = {}
    for component in unique(components):
        for file, text in component.texts.items():
            _, heading = sections.setdefault(" ".join(text.split()), (text.strip("\n"), []))
            heading.append(f"{component.purl} ({file})")
    lines = ["This distribution includes third-party software under the following licenses."]
    for text, heading in sections.values():
        lines += ["", "=" * 80, *heading, "=" * 80, "", text]
    return "\n".join(lines) + "\n"


def main() -> None:
    match sys.argv[1:]:
        case ["wheel"]:
            components = list(wheel_components())
        case ["manual", directory]:
            components = list(manual_components(Path(directory)))
        case ["airgap", site]:
            # cryptography and PyYAML link these statically. Python has the license of libffi.
            components = [library("openssl", "Apache-2.0"), library("libyaml", "MIT")]
            components += python_packages(Path(site))
        case ["tables", site]:
            components = list(python_packages(Path(site)))
        case _:
            sys.exit(__doc__)
    sys.stdout.buffer.write(notices(components).encode())


if __name__ == "__main__":
    main()
