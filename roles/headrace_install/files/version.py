"""Print the version of a deb or rpm file. The control node may have neither dpkg nor rpm."""

import io
import re
import sys
import tarfile
from pathlib import Path

AR_MAGIC, AR_HEADER_BYTES = b"!<arch>\n", 60


def version(path: Path) -> str:
    """Return the version in the package, or else the one in its name, or an empty string."""
    with path.open("rb") as file:
        if file.read(len(AR_MAGIC)) != AR_MAGIC:
            # The lead of an rpm has NAME-VERSION-RELEASE.
            text = file.read(68).decode(errors="replace")
        else:
            # The members are debian-binary, control.tar and data.tar.
            members = [file.read(int(file.read(AR_HEADER_BYTES)[48:58])) for _ in range(2)]
            text = _control(members[1])
    match = re.search(
        r"(?:^Version: |headrace[-_])(\d[^-_\s]*)", f"{text}\n{path.stem}", re.MULTILINE
    )
    return match[1] if match else ""


def _control(archive: bytes) -> str:
    try:
        with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
            control = tar.extractfile("./control")
            return control.read().decode() if control else ""
    except (tarfile.TarError, KeyError):
        # Python reads Zstandard only from version 3.14.
        return ""


if __name__ == "__main__":
    sys.stdout.write(version(Path(sys.argv[1])))
