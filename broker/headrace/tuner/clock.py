"""Time synchronization check."""

from headrace.tuner.base import Item, State, Tuner
from headrace.tuner.host import Host

# The kernel truncates process names to 15 characters.
DAEMONS = ("chronyd", "systemd-timesyn", "ntpd", "phc2sys", "openntpd")


class TimeSync(Tuner):
    name = "time_sync"
    summary = "check that a time synchronization daemon is running"
    explanation = (
        "Record timestamps, retention, and the expiry of certificates and tokens all depend on "
        "the clock, so nodes must agree on the time. Use chrony, systemd-timesyncd, ntpd or "
        "linuxptp. This tuner does not install one."
    )

    def observed(self, host: Host) -> list[Item]:
        daemon = host.runs(*DAEMONS)
        if daemon:
            return [Item("clock", daemon, "synchronized", State.TUNED)]
        container = host.container()
        reason = "no time synchronization daemon is running: install chrony"
        if container is not None:
            reason = f"running in a container ({container}): the host manages the clock"
        return [Item("clock", None, "synchronized", State.UNSUPPORTED, reason)]
