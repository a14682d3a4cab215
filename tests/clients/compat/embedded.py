"""Run a cluster for EmbeddedKafkaCluster.java until stdin closes.

embedded.py TARGET NODES DIR [KEY=VALUE …]    prints the bootstrap servers on one line
"""

from __future__ import annotations

import sys
from pathlib import Path

from clusters import ClusterSpec, running


def main() -> None:
    target, nodes, directory, *overrides = sys.argv[1:]
    properties = dict(override.split("=", 1) for override in overrides)
    with running(
        target, ClusterSpec(int(nodes), properties=properties), Path(directory)
    ) as cluster:
        print(cluster.bootstrap, flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    main()
