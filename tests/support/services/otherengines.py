"""Spark and DuckDB, as independent readers and writers of Iceberg tables."""

from __future__ import annotations

import contextlib
import hashlib
import json
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from support.clients.javatools import POM, ROOT, JavaTools, cache_dir, locked_cache_entry

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

SPARK = "4.1.4"
SPARK_SETTINGS = {
    "master": "local[1]",
    "driver.host": "127.0.0.1",
    "driver.bindAddress": "127.0.0.1",
    "ui.enabled": "false",
    "log.level": "WARN",
    "sql.shuffle.partitions": "1",
    "sql.session.timeZone": "UTC",
    "sql.jsonGenerator.ignoreNullFields": "false",
}
OPENED = ("java.lang", "java.lang.invoke", "java.nio", "java.net", "java.util", "sun.nio.ch")
DUCKDB = """
import json, sys
from pathlib import Path
sys.path.insert(0, sys.argv[1])
import duckdb
database = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
for name in ("avro", "httpfs", "iceberg"):
    database.load_extension(str(next(Path(sys.argv[1]).rglob(f"{name}.duckdb_extension"))))
print(json.dumps(database.execute(sys.stdin.read()).fetchall(), default=str))
"""


class SparkError(Exception):
    pass


@contextlib.contextmanager
def spark(directory: Path, catalogs: dict[str, dict[str, str]]) -> Iterator[Callable[[str], Any]]:
    """Yield a function that runs a statement against REST catalogs with these properties."""
    libs = JavaTools.assemble(SPARK, POM.with_name("spark.xml"), "spark").libs
    settings = dict(SPARK_SETTINGS)
    for name, properties in catalogs.items():
        settings[f"sql.catalog.{name}"] = "org.apache.iceberg.spark.SparkCatalog"
        rest = {"type": "rest", "cache-enabled": "false", **properties}
        settings |= {f"sql.catalog.{name}.{key}": value for key, value in rest.items()}
    command = ["java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{libs}/*"]
    command += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED]
    command += [f"-Dspark.{key}={value}" for key, value in settings.items()]
    command.append(str(POM.with_name("SparkShell.java")))
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
    with (
        (directory / "spark.log").open("w") as log,
        subprocess.Popen(command, cwd=directory, stderr=log, **pipes) as process,
    ):

        def sql(statement: str) -> Any:
            print(statement, file=process.stdin, flush=True)
            line = process.stdout.readline()
            if not line.startswith("["):
                raise SparkError(line or (directory / "spark.log").read_text()[-4000:])
            return json.loads(line)

        try:
            yield sql
        finally:
            process.kill()


def install_duckdb() -> Path:
    """Install DuckDB with its extensions, whose signatures it checks when it loads them."""
    requirements = ROOT / "requirements/duckdb.txt"
    target = cache_dir() / f"duckdb-{hashlib.sha256(requirements.read_bytes()).hexdigest()[:12]}"
    with locked_cache_entry(target) as marker:
        if not marker.exists():
            uv = Path(sys.executable).with_name("uv")
            options = ("--python", sys.executable, "--target", target, "--require-hashes")
            subprocess.run([uv, "pip", "install", "-q", *options, "-r", requirements], check=True)
            marker.touch()
    return target


def duckdb(script: str) -> list[list[Any]]:
    """Return the rows of a script's last statement."""
    command = [sys.executable, "-I", "-c", DUCKDB, install_duckdb()]
    process = subprocess.run(command, input=script, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    return json.loads(process.stdout)
