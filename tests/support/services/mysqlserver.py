"""A MySQL server from conda-forge on loopback."""

from __future__ import annotations

import contextlib
import getpass
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from support.clients.javatools import ROOT
from support.clients.records import eventually
from support.nodes.freeport import free_port

if TYPE_CHECKING:
    from collections.abc import Iterator

START_SECONDS = 200


def install() -> Path:
    prefix = subprocess.check_output([ROOT / "tools/conda", "mysql"], text=True)
    return Path(prefix.strip(), "bin")


@dataclass
class MySql:
    programs: Path
    socket: Path
    port: int

    def sql(self, script: str) -> None:
        client = [self.programs / "mysql", "--no-defaults", "--user=root", "--socket", self.socket]
        subprocess.run(client, input=script, text=True, check=True)


@contextlib.contextmanager
def mysql() -> Iterator[MySql]:
    # The path of pytest's directories can be too long for a socket.
    with tempfile.TemporaryDirectory(prefix="headrace-mysql-") as directory:
        server, log = (
            MySql(install(), Path(directory, "socket"), free_port()),
            Path(directory, "log"),
        )
        command = [server.programs / "mysqld", "--no-defaults", f"--user={getpass.getuser()}"]
        command += [f"--datadir={directory}/data"]
        subprocess.run([*command, "--initialize-insecure"], check=True)
        command += ["--bind-address=127.0.0.1", f"--port={server.port}", "--mysqlx=OFF"]
        command += [f"--socket={server.socket}"]
        with log.open("w") as output, subprocess.Popen(command, stderr=output) as process:

            def is_ready() -> bool:
                assert process.poll() is None, log.read_text()
                return "ready for connections" in log.read_text()

            try:
                eventually(is_ready, "MySQL accepts connections", START_SECONDS)
                yield server
            finally:
                process.kill()
