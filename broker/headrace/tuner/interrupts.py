"""Tuners that spread network interrupts and packet processing across cores."""

from pathlib import Path

from headrace.tuner.base import Item, Minimum, Setting, State, Tuner
from headrace.tuner.host import Host

# The size of the RFS flow table.
FLOWS = 32_768
GROUP_BITS = 32


def cards(host: Host) -> list[Path]:
    """Return the /sys directories of the physical network cards, including bond members."""
    net = host.sys / "class/net"
    interfaces = sorted(net.iterdir()) if net.is_dir() else []
    return [card for card in interfaces if (card / "device").exists()]


def cores(host: Host) -> int:
    """Return the number of online cores."""
    cpus = (host.sys / "devices/system/cpu").glob("cpu[0-9]*")
    online = [cpu for cpu in cpus if host.read(cpu / "online") in (None, "1")]
    return max(len(online), 1)


def mask(numbers: range) -> str:
    """Format a CPU mask as 32-bit hex groups, most significant first."""
    bits = sum(1 << number for number in numbers)
    groups: list[str] = []
    while bits or not groups:
        groups.append(f"{bits & (2**GROUP_BITS - 1):08x}")
        bits >>= GROUP_BITS
    return ",".join(reversed(groups))


class Mask(Setting):
    """A CPU mask, compared numerically because the kernel omits leading zeros."""

    def suffices(self, current: str) -> bool:
        try:
            actual, expected = (int(text.replace(",", ""), 16) for text in (current, self.wanted))
        except ValueError:
            return False
        return actual == expected


class PacketSteering(Tuner):
    name = "packet_steering"
    summary = "spread packet processing across cores: RPS, RFS and XPS"
    explanation = (
        "A network card with fewer queues than cores sends all packets to a few cores, which "
        "adds latency. RPS spreads that work across all cores, RFS steers a packet to the core "
        "that runs its receiver, and XPS assigns each core a transmit queue. Cards with a queue "
        "per core are left unchanged. Bond members are tuned individually."
    )

    def settings(self, host: Host) -> list[Setting]:
        settings: list[Setting] = []
        count = cores(host)
        for card in cards(host):
            rx_queues = sorted((card / "queues").glob("rx-*"))
            tx_queues = sorted((card / "queues").glob("tx-*"))
            if count == 1 or len(rx_queues) >= count:
                continue
            for queue in rx_queues:
                settings.append(Mask(queue / "rps_cpus", mask(range(count))))
                settings.append(Minimum(queue / "rps_flow_cnt", str(FLOWS // len(rx_queues))))
            for index, queue in enumerate(tx_queues if len(tx_queues) > 1 else []):
                settings.append(Mask(queue / "xps_cpus", mask(range(index, count, len(tx_queues)))))
        if settings:
            flows = host.proc / "sys/net/core/rps_sock_flow_entries"
            settings.append(Minimum(flows, str(FLOWS)))
        return settings

    def unsupported(self, host: Host) -> Item | None:
        if cards(host):
            return None
        reason = "this host has no physical network card"
        return Item("rps_cpus", None, "all cores", State.UNSUPPORTED, reason)


def interrupts(host: Host, card: Path) -> list[Path]:
    """Return the /proc directories of a card's interrupts, or those of its parent PCI device."""
    device = (card / "device").resolve()
    for directory in (device, device.parent):
        if (directory / "msi_irqs").is_dir():
            numbers = sorted(int(irq.name) for irq in (directory / "msi_irqs").iterdir())
            return [host.proc / f"irq/{number}" for number in numbers]
    return []


class InterruptAffinity(Tuner):
    name = "interrupt_affinity"
    summary = "distribute network interrupts across cores"
    explanation = (
        "A multi-queue network card has one interrupt per queue. If they all go to one core, "
        "other work on that core is delayed. This tuner assigns them round-robin, unless "
        "`irqbalance` is running or the driver manages the affinity."
    )

    def settings(self, host: Host) -> list[Setting]:
        """Return one setting per interrupt, keeping an existing distribution."""
        count = cores(host)
        settings: list[Setting] = []
        for card in cards(host):
            files = [irq / "smp_affinity_list" for irq in interrupts(host, card)]
            affinities = [host.read(file) or "" for file in files]
            is_distributed = len(set(affinities)) == min(len(affinities), count) and all(
                affinity.isdecimal() for affinity in affinities
            )
            round_robin = [str(index % count) for index in range(len(files))]
            targets = affinities if is_distributed else round_robin
            settings += [Setting(file, core) for file, core in zip(files, targets, strict=True)]
        return settings

    def unsupported(self, host: Host) -> Item | None:
        if cores(host) == 1:
            reason = "this host has one core"
        elif host.runs("irqbalance"):
            reason = "managed by irqbalance"
        elif not self.settings(host):
            reason = "the network cards have no dedicated interrupts"
        else:
            return None
        return Item("smp_affinity_list", None, "one core each", State.UNSUPPORTED, reason)
