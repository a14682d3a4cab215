"""The worker process of a transform, started with `python -I -S worker.py`.

It has no site packages and no environment. The sandbox blocks access to files, sockets and other
processes before any user code is loaded. `--open` disables the sandbox, for tests.
"""

import sys
from pathlib import Path

# Paths that must stay readable for imports inside the sandbox.
LIBRARIES = (
    "/lib",
    "/lib64",
    "/usr/lib",
    "/usr/lib64",
    "/usr/local/lib",
    "/usr/share/zoneinfo",
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/dev/null",
    "/dev/urandom",
)


def command() -> list[str]:
    """Return the command line that starts a worker."""
    return [sys.executable, "-I", "-S", str(Path(__file__).resolve())]


def main() -> None:
    """Serve requests until the node exits."""
    # A bundled or conda Python keeps shared libraries and time zones in its own prefix.
    readable = [
        *sys.path,
        f"{sys.base_prefix}/lib",
        f"{sys.base_prefix}/share/zoneinfo",
        *LIBRARIES,
    ]
    package = str(Path(__file__).resolve().parents[2])
    sys.path.append(package)
    from headrace import _engine  # noqa: PLC0415 - needs the path above
    from headrace.transforms.function import load  # noqa: PLC0415

    sys.path.remove(package)
    _engine.run_transform(load, readable, "--open" not in sys.argv)


if __name__ == "__main__":
    main()
