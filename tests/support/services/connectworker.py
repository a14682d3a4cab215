"""A Kafka Connect worker and a PostgreSQL server on loopback."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import httpx
import yaml

from support.clients.javatools import JVM, ROOT, cache_dir
from support.clients.records import eventually
from support.nodes.freeport import free_port

if TYPE_CHECKING:
    from collections.abc import Iterator

PLUGINS = ["debezium-postgres", "debezium-jdbc"]
REST_PASSWORD = "rest-pässword"
START_SECONDS = 400
BASIC_AUTH = "org.apache.kafka.connect.rest.basic.auth.extension"


def artifacts(plugins: list, **settings: object) -> subprocess.CompletedProcess[str]:
    """Run the role's download script."""
    request = {"repository": "", "cache": cache_dir() / "connect", "base": ".", **settings}
    return subprocess.run(
        [sys.executable, ROOT / "roles/headrace_connect/files/artifacts.py"],
        input=json.dumps({**request, "plugins": plugins}, default=str),
        capture_output=True,
        text=True,
        check=False,
    )


def download(plugins: list[str] = PLUGINS) -> list[str]:
    result = artifacts(plugins)
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)


def role_properties(*prefixes: str) -> list[str]:
    """Return some of the lines that the role writes to a worker's properties."""
    variables = yaml.safe_load((ROOT / "roles/headrace_connect/vars/main.yml").read_text())
    properties = variables["__headrace_connect_common"].items()
    return [f"{key}={value}" for key, value in properties if key.startswith(prefixes)]


@contextlib.contextmanager
def worker(
    directory: Path, client: str, plugins: list[str] = PLUGINS, *, exactly_once: bool = False
) -> Iterator[str]:
    """Run a worker with a Java client's properties, and yield its URL."""
    for index, archive in enumerate(download(plugins)):
        shutil.unpack_archive(archive, directory / ("plugins" if index else ""))
    url = f"http://127.0.0.1:{free_port()}"
    provider = "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
    lines = [
        "group.id=workers",
        f"listeners={url}",
        "plugin.path=plugins",
        "plugin.discovery=service_load",
        "offset.flush.interval.ms=500",
        f"exactly.once.source.support={'enabled' if exactly_once else 'disabled'}",
        "config.providers=secrets",
        f"config.providers.secrets.class={provider}",
        f"rest.extension.classes={BASIC_AUTH}.BasicAuthSecurityRestExtension",
        *role_properties("key.converter", "value.converter", "consumer."),
    ]
    for store in ("config", "offset", "status"):
        settings = (f"topic=workers-{store}", "replication.factor=1", "partitions=1")
        lines += [f"{store}.storage.{setting}" for setting in settings]
    for prefix in ("", "admin.", "consumer.", "producer."):
        lines += [prefix + line for line in client.splitlines()]
    (directory / "worker.properties").write_text("\n".join(lines))
    (directory / "users").write_text(f"admin={json.dumps(REST_PASSWORD)[1:-1]}")
    jaas = f'KafkaConnect {{ {BASIC_AUTH}.PropertyFileLoginModule required file="users"; }};'
    (directory / "jaas").write_text(jaas)
    command = ["java", *JVM, "-Djava.security.auth.login.config=jaas", "-cp", "libs/*"]
    # Tests search the log for secrets, and Log4j logs only errors by default.
    command += ["-Dlog4j2.level=INFO", "org.apache.kafka.connect.cli.ConnectDistributed"]
    command += ["worker.properties"]
    with (
        (directory / "log").open("w") as log,
        subprocess.Popen(command, cwd=directory, stdout=log, stderr=log) as process,
        httpx.Client(auth=("admin", REST_PASSWORD), trust_env=False) as http,
    ):

        def is_healthy() -> bool:
            output = (directory / "log").read_text()
            assert process.poll() is None, output[-4000:]
            assert "Stopping due to error" not in output, output[-4000:]
            with contextlib.suppress(httpx.TransportError):
                return http.get(f"{url}/health").is_success
            return False

        try:
            eventually(is_healthy, "the worker is healthy", START_SECONDS)
            yield url
        finally:
            process.kill()


@dataclass
class Postgres:
    """Debian's PostgreSQL. Connections over TCP need a password."""

    directory: Path
    port: int

    def run(self, program: str, *arguments: object, stdin: str = "") -> str:
        *_, binary = sorted(Path("/usr/lib/postgresql").glob(f"*/bin/{program}"))
        result = subprocess.run(
            [binary, *map(str, arguments)],
            # The server refuses to run as root.
            user=self.directory.stat().st_uid,
            cwd=self.directory,
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
        )
        assert result.returncode == 0, result.stderr
        return result.stdout.strip()

    def sql(self, database: str, script: str) -> str:
        address = ("-h", self.directory, "-p", self.port, "-U", "postgres", "-d", database)
        return self.run("psql", "-qAtX", "-v", "ON_ERROR_STOP=1", *address, stdin=script)

    def restart(self) -> None:
        options = f"-F -h 127.0.0.1 -p {self.port} -k {self.directory}"
        self.run("pg_ctl", "restart", "-D", "data", "-l", "log", "-o", options)


@contextlib.contextmanager
def postgres() -> Iterator[Postgres]:
    with tempfile.TemporaryDirectory(prefix="headrace-postgres-") as directory:
        if os.geteuid() == 0:
            shutil.chown(directory, "nobody")
        server = Postgres(Path(directory), free_port())
        options = ("--no-sync", "--no-locale", "--encoding=UTF8", "--auth-host=scram-sha-256")
        server.run("initdb", "-U", "postgres", *options, "data")
        server.restart()
        try:
            yield server
        finally:
            server.run("pg_ctl", "stop", "-D", "data", "-m", "immediate")
