"""Read Kafka broker properties the way the Apache, Bitnami and Confluent images accept them."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from headrace.cli.errors import USAGE, CliError
from headrace.readers.client_properties import read_java_properties

MOUNTED_FILES = (
    Path("/mnt/shared/config/server.properties"),
    Path("/opt/bitnami/kafka/config/server.properties"),
    Path("/bitnami/kafka/config/server.properties"),
)
MOUNT_TABLE = Path("/proc/self/mounts")
BITNAMI_VOLUME = re.compile(rb"(?m)^\S+ /bitnami(/kafka(/data)?)? ")
BITNAMI_VARIABLE = re.compile(
    r"KAFKA_(CFG_.*|ENABLE_KRAFT|KRAFT_CLUSTER_ID)|ALLOW_PLAINTEXT_LISTENER|BITNAMI_.*"
)
SEPARATORS = {"_": ".", "__": "_", "___": "-"}
JAAS_OPTION = re.compile(r"""([\w.@-]+)\s*=\s*(?:"((?:\\.|[^"\\])*)"|'([^']*)'|([^\s;]+))""")


def jaas_options(text: str) -> dict[str, str]:
    """Return the options of the login modules in a JAAS configuration."""
    return {
        name: re.sub(r"\\(.)", r"\1", quoted) or single_quoted or bare
        for name, quoted, single_quoted, bare in JAAS_OPTION.findall(text)
    }


class Properties:
    """Broker properties. `take` removes one, so `values` ends up with those that are unhandled."""

    def __init__(self, environment: Mapping[str, str], files: Sequence[Path] = ()) -> None:
        self.values: dict[str, str] = {}
        self._sources: dict[str, str] = {}
        self.has_cfg_prefix = any(name.startswith("KAFKA_CFG_") for name in environment)
        self.has_bitnami_volume = bool(BITNAMI_VOLUME.search(MOUNT_TABLE.read_bytes()))
        self.is_bitnami = self.has_bitnami_volume or any(
            map(BITNAMI_VARIABLE.fullmatch, environment)
        )
        for file in (*filter(Path.exists, MOUNTED_FILES), *files):
            for key, value in read_java_properties(file).items():
                self.values[key], self._sources[key] = value, f"{key} in {file}"
        # KAFKA_CFG_X takes precedence over KAFKA_X.
        for name in sorted(environment, key=lambda name: name.startswith("KAFKA_CFG_")):
            value = environment[name].strip()
            if value and (name.startswith("KAFKA_") or name == "CLUSTER_ID"):
                suffix = name.removeprefix("KAFKA_").removeprefix("CFG_").lower()
                key = re.sub("_{1,3}", lambda match: SEPARATORS[match[0]], suffix)
                self.values[key], self._sources[key] = value, name

    def override(self, key: str, value: str) -> None:
        self.values[key], self._sources[key] = value, f"--override {key}"

    def take(self, key: str, default: str = "") -> str:
        return self.values.pop(key, default)

    def integer(self, key: str) -> int:
        """Return a property as an integer without removing it. Raise CliError."""
        try:
            return int(self.values[key])
        except ValueError:
            raise self.error(key, f"expected an integer, not {self.values[key]!r}") from None

    def source(self, key: str) -> str:
        """Return the variable or file that sets a property, or the variable that would."""
        prefix = "KAFKA_CFG_" if self.has_cfg_prefix else "KAFKA_"
        return self._sources.get(key, prefix + key.upper().replace(".", "_"))

    def error(self, key: str, problem: str) -> CliError:
        return CliError(f"{self.source(key)}: {problem}", USAGE)
