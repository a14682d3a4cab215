"""Install locked Node.js packages into the cache."""

from __future__ import annotations

import shutil
import subprocess
from typing import TYPE_CHECKING

from support.clients.javatools import cache_dir, locked_cache_entry

if TYPE_CHECKING:
    from pathlib import Path

MANIFESTS = ("package.json", "package-lock.json")
INSTALL_SECONDS = 600
AXE = "4.14.1"


def node_modules(project: Path) -> Path:
    """Return `node_modules` for a project, reinstalling if its lock file changed."""
    install_dir = cache_dir() / project.name
    lock = (project / "package-lock.json").read_text()
    with locked_cache_entry(install_dir) as marker:
        if not marker.exists() or marker.read_text() != lock:
            shutil.rmtree(install_dir, ignore_errors=True)
            install_dir.mkdir(parents=True)
            for name in MANIFESTS:
                shutil.copy(project / name, install_dir)
            install = ["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"]
            subprocess.run(install, check=True, cwd=install_dir, timeout=INSTALL_SECONDS)
            marker.write_text(lock)
    return install_dir / "node_modules"


def axe_source() -> str:
    """Return the source of axe-core, which checks pages against WCAG."""
    home = cache_dir() / f"axe-core-{AXE}"
    with locked_cache_entry(home) as done:
        if not done.exists():
            shutil.rmtree(home, ignore_errors=True)
            home.mkdir(parents=True)
            command = ["npm", "pack", "--silent", f"axe-core@{AXE}"]
            subprocess.run(command, check=True, cwd=home, timeout=INSTALL_SECONDS)
            archive = next(home.glob("*.tgz"))
            subprocess.run(["tar", "-xzf", archive, "--strip-components=1"], check=True, cwd=home)
            done.touch()
    return (home / "axe.min.js").read_text()
