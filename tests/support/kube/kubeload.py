"""Run `SteadyLoad` inside a Kubernetes network: `kubeload.py BOOTSTRAP TOPIC RATE`.

Prints `begun`, produces until stdin closes, verifies the records, and prints a JSON summary.
"""

from __future__ import annotations

import json
import sys

from support.clients.steadyload import SteadyLoad


def main() -> None:
    bootstrap, topic, rate = sys.argv[1:]
    with SteadyLoad(bootstrap, topic, int(rate)) as load:
        load.wait_for(1)
        sys.stdout.write("begun\n")
        sys.stdout.flush()
        sys.stdin.read()
    load.check()
    sys.stdout.write(json.dumps({"records": load.sent, "slowest_s": max(load.latencies)}))


if __name__ == "__main__":
    main()
