"""Pack and unpack data written by released versions; see README.md."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from headrace.cli.dev.ports import choose_base_port

from support.nodes.devcluster import ROOT, DevCluster
from support.released.releaseddata import fill

ARCHIVE_DIR = Path(__file__).parent
# Replaces the extraction directory in archived config files.
DIR_PLACEHOLDER = "@DIR@"
# The directory names and node counts of the archived clusters.
STOPPED, KILLED = "n1", "n3"
NODES = {STOPPED: 1, KILLED: 3}


def unpack(archive: Path, directory: Path) -> None:
    """Extract the archived clusters and assign them free ports."""
    shutil.unpack_archive(archive, directory)
    for name, nodes in NODES.items():
        state = directory / name / "cluster.json"
        base_port = choose_base_port(directory / name, nodes)
        port_shift = base_port - json.loads(state.read_text())["base_port"]
        stopped = {"pid": None, "start_ticks": None}
        state.write_text(json.dumps({"base_port": base_port, "nodes": [stopped] * nodes}))
        for config in (directory / name).glob("node-*/headrace.yaml"):
            text = config.read_text().replace(DIR_PLACEHOLDER, str(directory))
            config.write_text(shift_ports(text, port_shift))


def shift_ports(text: str, shift: int) -> str:
    return re.sub(r"port: (\d+)", lambda port: f"port: {int(port[1]) + shift}", text)


def pack(archive: Path) -> None:
    """Write an archive with the version in this checkout."""
    with tempfile.TemporaryDirectory() as temp_dir:
        directory = Path(temp_dir)
        for name, nodes in NODES.items():
            cluster = DevCluster.up(directory / name, nodes, "headrace.journal_bytes=4194304")
            try:
                fill(cluster.bootstrap)
                for node in cluster.info["nodes"] if name == KILLED else ():
                    cluster.kill(node["id"])
            finally:
                cluster.down()
            for node in cluster.info["nodes"]:
                (Path(node["dir"]) / "log").unlink()
                config = Path(node["dir"]) / "headrace.yaml"
                config.write_text(config.read_text().replace(temp_dir, DIR_PLACEHOLDER))
        # The files are mostly zeros, so a sparse, compressed archive is small.
        subprocess.run(["tar", "-C", temp_dir, "-SJcf", str(archive), *NODES], check=True)


if __name__ == "__main__":
    revision = subprocess.run(
        ["git", "rev-parse", "--short", "HEAD"],
        cwd=ROOT,
        check=True,
        capture_output=True,
        text=True,
    )
    pack(ARCHIVE_DIR / f"data-{revision.stdout.strip()}.tar.xz")
