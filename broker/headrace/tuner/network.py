"""The tuner for network backlogs."""

from headrace.tuner.base import Minimum, Setting, Tuner
from headrace.tuner.host import Host

SOMAXCONN_MIN = 4096
SYN_BACKLOG_MIN = 4096
NETDEV_BACKLOG_MIN = 5000


class Network(Tuner):
    name = "network"
    summary = "raise the connection and packet backlogs"
    explanation = (
        "After a node restarts, all its clients reconnect at once. Connections that exceed the "
        "backlog are dropped and retried a second or more later. net.core.somaxconn (accept "
        "queue) and net.ipv4.tcp_max_syn_backlog (half-open connections) are raised to at least "
        f"{SOMAXCONN_MIN}, and net.core.netdev_max_backlog (incoming packets) to at least "
        f"{NETDEV_BACKLOG_MIN}. This uses a little more kernel memory during bursts."
    )

    def settings(self, host: Host) -> list[Setting]:
        net = host.proc / "sys/net"
        return [
            Minimum(net / "core/somaxconn", str(SOMAXCONN_MIN)),
            Minimum(net / "ipv4/tcp_max_syn_backlog", str(SYN_BACKLOG_MIN)),
            Minimum(net / "core/netdev_max_backlog", str(NETDEV_BACKLOG_MIN)),
        ]
