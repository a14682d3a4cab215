"""Stores with an S3 API on loopback, and the CLI of a cluster that uses one."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import boto3
import httpx
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from support.clients.records import eventually
from support.nodes.forkedcli import run_cli
from support.nodes.freeport import free_port
from support.nodes.linking import Side
from support.nodes.securedcluster import settings

if TYPE_CHECKING:
    from collections.abc import Iterator

    from support.nodes.devcluster import DevCluster

ROOT = Path(__file__).parents[3]
HOST = "127.0.0.1"
BUCKET = "records"
KEY_ID, SECRET = "AKIDTESTONLY", "never-in-any-output"
CREDENTIALS = f"AWS_ACCESS_KEY_ID={KEY_ID}\nAWS_SECRET_ACCESS_KEY={SECRET}\n"
START_SECONDS = 180
# Keeps clusters small, and their uploads prompt.
PROPERTIES = (
    "--set=remote.upload.interval.ms=1000",
    "--set=transaction.state.log.num.partitions=1",
    "--set=offsets.topic.num.partitions=1",
)


def s3_url(endpoint: str, prefix: str = "prod", bucket: str = BUCKET) -> str:
    return f"s3://{bucket}/{prefix}?endpoint={endpoint}&region=us-east-1"


@contextlib.contextmanager
def _serving(command: list[str], port: int, directory: Path) -> Iterator[str]:
    """Run a store, and yield its endpoint once it has a bucket that can be written."""
    endpoint = f"http://{HOST}:{port}"
    keys = {"aws_access_key_id": KEY_ID, "aws_secret_access_key": SECRET}
    config = Config(region_name="us-east-1", retries={"total_max_attempts": 1}, proxies={})
    client = boto3.client("s3", endpoint_url=endpoint, config=config, **keys)

    def is_ready() -> bool:
        assert process.poll() is None, (directory / "log").read_text()[-4000:]
        with contextlib.suppress(BotoCoreError, ClientError):
            client.create_bucket(Bucket=BUCKET)
        with contextlib.suppress(BotoCoreError, ClientError):
            return bool(client.put_object(Bucket=BUCKET, Key="ready", Body=bytes(1 << 16)))
        return False

    with (
        (directory / "log").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log, cwd=directory) as process,
        contextlib.closing(client),
    ):
        try:
            eventually(is_ready, f"{command[0]} accepts objects", START_SECONDS)
            yield endpoint
        finally:
            process.kill()


def moto(directory: Path) -> contextlib.AbstractContextManager[str]:
    """Run moto's server, which accepts any credentials."""
    port = free_port()
    command = [sys.executable, "-m", "moto.server", "-H", HOST, "-p", str(port)]
    return _serving(command, port, directory)


def install_seaweedfs() -> Path:
    prefix = subprocess.check_output([ROOT / "tools/conda", "seaweedfs"], text=True)
    return Path(prefix.strip(), "bin/weed")


def seaweedfs(directory: Path, catalog_port: int = 0) -> contextlib.AbstractContextManager[str]:
    """Run SeaweedFS, which checks signatures. With a port, it also serves an Iceberg catalog."""
    keys = [{"accessKey": KEY_ID, "secretKey": SECRET}]
    identity = {"name": "headrace", "credentials": keys, "actions": ["Admin"]}
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    services = ("master", "volume", "filer", "s3")
    ports = {f"{name}.port{kind}": free_port() for name in services for kind in ("", ".grpc")}
    options = ports | {
        "dir": directory,
        "ip": HOST,
        "ip.bind": HOST,
        "master.peers": "none",
        "master.telemetry": "false",
        "master.volumeSizeLimitMB": 64,
        "volume.max": 32,
        "volume.minFreeSpace": "1MiB",
        "filer.localSocket": "filer.sock",
        "s3": "true",
        "s3.config": "s3.json",
        "s3.localSocket": "s3.sock",
        "s3.port.iceberg": catalog_port,
    }
    flags = [f"-{name}={value}" for name, value in options.items()]
    return _serving([str(install_seaweedfs()), "server", *flags], ports["s3.port"], directory)


@contextlib.contextmanager
def seaweedfs_catalog(directory: Path) -> Iterator[tuple[dict[str, str], dict[str, str]]]:
    """Yield the properties with which Iceberg's clients reach the store, and its catalog."""
    port, keys = free_port(), {"aws_access_key_id": KEY_ID, "aws_secret_access_key": SECRET}
    with seaweedfs(directory, port) as endpoint:
        client = boto3.client("s3tables", "us-east-1", endpoint_url=endpoint, **keys)
        with contextlib.closing(client):
            client.create_table_bucket(name="lake")
        store = {
            "s3.endpoint": endpoint,
            "s3.path-style-access": "true",
            "s3.access-key-id": KEY_ID,
            "s3.secret-access-key": SECRET,
            "s3.region": "us-east-1",
            "client.region": "us-east-1",
        }
        catalog = {"uri": f"http://{HOST}:{port}", "warehouse": "s3://lake", "prefix": "lake"}
        yield store, store | catalog


@dataclass
class Operator:
    """Runs commands against one cluster, as its superuser if it is secured."""

    cluster: DevCluster

    @property
    def environment(self) -> dict[str, str]:
        nodes, info = self.cluster.info["nodes"], self.cluster.info
        return {
            **os.environ,
            "HEADRACE_BROKERS": self.cluster.bootstrap,
            "HEADRACE_ADMIN": ",".join(node["admin"] for node in nodes),
            "HEADRACE_REGISTRY": ",".join(node["registry"] for node in nodes),
            **({"HEADRACE_CLIENT_CONFIG": info["client"]} if "client" in info else {}),
        }

    @property
    def kafka(self) -> Side:
        security = settings(self.cluster) if "client" in self.cluster.info else {}
        return Side(self.cluster.bootstrap, security)

    def __call__(self, *arguments: object, status: int = 0, **environment: str) -> str:
        """Return both output streams."""
        completed = run_cli(*map(str, arguments), env=self.environment | environment)
        output = completed.stdout + completed.stderr
        assert completed.returncode == status, output
        assert SECRET not in output
        return output

    def json(self, *arguments: object) -> Any:
        return json.loads(self(*arguments, "--format=json").splitlines()[0])

    def topic(self, name: str) -> dict[str, Any]:
        """Return a topic's entry in `storage status`."""
        return next(t for t in self.json("storage", "status")["topics"] if t["name"] == name)

    def metrics(self) -> dict[str, float]:
        """Return the sum of each bucket metric over all nodes and labels, without its prefix."""
        totals: dict[str, float] = {}
        for node in self.cluster.info["nodes"]:
            text = httpx.get(f"http://{node['admin']}/metrics", timeout=60).text
            for name, value in re.findall(r"^headrace_storage_(\w+).* (\S+)$", text, re.MULTILINE):
                totals[name] = totals.get(name, 0) + float(value)
        return totals

    def write_credentials(self, text: str = CREDENTIALS) -> None:
        for node in self.cluster.info["nodes"]:
            Path(node["dir"], "storage-credentials").write_text(text)

    def use_bucket(self, url: object) -> None:
        self("cluster", "config", *PROPERTIES)
        self("storage", "set", url)

    def logs(self) -> str:
        return "".join(Path(node["dir"], "log").read_text() for node in self.cluster.info["nodes"])
