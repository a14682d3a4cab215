"""The data directory, and `kafka-storage`, which start scripts run before the broker."""

import argparse
import json
import os
import re
import secrets
from pathlib import Path

from headrace.cli.errors import USAGE, CliError
from headrace.dropin.properties import Properties
from headrace.files import write_atomically
from headrace.words import split_list

DEFAULT_DIRECTORY = Path("/var/lib/kafka/data/headrace")
BITNAMI_DIRECTORY = Path("/bitnami/kafka/data/headrace")


def data_directory(properties: Properties) -> Path:
    """Return a subdirectory of Kafka's, so that Kafka's files on the same volume stay intact."""
    if directories := split_list(properties.take("log.dirs", properties.take("log.dir"))):
        return Path(directories[0], "headrace").absolute()
    # Adding a volume must not hide existing data.
    use_volume = properties.has_bitnami_volume and not DEFAULT_DIRECTORY.exists()
    return BITNAMI_DIRECTORY if properties.has_cfg_prefix or use_volume else DEFAULT_DIRECTORY


def pending_users_file(directory: Path) -> Path:
    """Return the file that holds the users of `--add-scram` until the broker has created them."""
    return directory.with_suffix(".users")


def pending_users(directory: Path) -> dict[str, str]:
    file = pending_users_file(directory)
    return json.loads(file.read_bytes()) if file.exists() else {}


def storage(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser("kafka-storage")
    parser.add_argument("command", choices=["format", "random-uuid"])
    parser.add_argument("--config", "-c", nargs="?")
    parser.add_argument("--add-scram", "-S", action="append")
    # The other options describe Kafka's metadata log.
    options, _ = parser.parse_known_args(arguments)
    if options.command == "random-uuid":
        # A leading dash would look like an option.
        print(secrets.token_urlsafe(16).replace("-", "A"))
    elif options.add_scram:
        passwords = _scram_passwords(options.add_scram)
        # Scripts also name files that other images generate from the variables.
        file = Path(options.config or "")
        directory = data_directory(Properties(os.environ, [file] if file.is_file() else []))
        directory.parent.mkdir(parents=True, exist_ok=True)
        content = json.dumps(pending_users(directory) | passwords)
        write_atomically(pending_users_file(directory), content, new_file_mode=0o600, inherit=False)
        print(f"Headrace will create these users at startup: {', '.join(passwords)}")
    else:
        print("Headrace needs no formatting.")


def _scram_passwords(credentials: list[str]) -> dict[str, str]:
    passwords: dict[str, str] = {}
    for credential in credentials:
        match = re.fullmatch(r"SCRAM-SHA-(?:256|512)=\[(.*)\]", credential)
        items = (item.partition("=") for item in split_list(match[1] if match else ""))
        fields = {key: re.sub(r'^"(.*)"$', r"\1", value) for key, _, value in items}
        user, password = fields.pop("name", ""), fields.pop("password", "")
        if "saltedpassword" in fields:
            raise CliError("--add-scram: saltedpassword is not supported; use password", USAGE)
        if not (user and password) or fields.keys() - {"iterations", "salt"}:
            expected = "SCRAM-SHA-256|512=[name=NAME,password=PASSWORD]"
            raise CliError(f"--add-scram: expected {expected}", USAGE)
        if passwords.setdefault(user, password) != password:
            raise CliError(f"--add-scram: {user} needs one password for all mechanisms", USAGE)
    return passwords
