"""Two linked clusters with topics in every state, as a release wrote them; see README.md."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from support.clients.members import member
from support.clients.records import WAIT_SECONDS, consume, eventually
from support.nodes.devcluster import DevCluster
from support.nodes.linking import Link, Side
from support.nodes.nodeprocess import admin_get
from support.nodes.securedlinks import listed_offsets
from support.released.releasedarchive import ARCHIVE_DIR, DIR_PLACEHOLDER
from support.released.releasedpackage import released_command

SETTINGS = (
    "auto_create_topics_enable=false",
    "group_initial_rebalance_delay_ms=0",
    "offsets_topic_num_partitions=2",
)
# The archive must not expire.
PROPERTIES = ("--set=log.retention.ms=-1", f"--set=offsets.retention.minutes={2**31 - 1}")
# Links store their source's address, so the ports are fixed. Dev clusters choose higher ones.
BASE_PORTS = {"source": 18700, "target": 18710}
BATCH = 10
# The state of a topic, by its history under the release.
STATES = {
    "mirroring": "mirroring",
    "paused": "mirroring",
    "recreated": "mirroring",
    "reversed": "reversed",
    "transactional": "reversed",
    "ended": "switched",
    "no-reverse": "switched",
    "failed-over": "failed_over",
}
STOPPED = {"recreated", "transactional"}
# The histories of each link's topics. A link behaves differently once no topic is mirroring.
LAYOUTS = {
    "mixed": [history for history in STATES if history != "paused"],
    "paused": ["paused"],
    "reversed": ["reversed"],
    "switched": ["ended", "no-reverse"],
    "failed-over": ["failed-over"],
}
LINKS = [f"{mode}-{layout}" for mode in ("migration", "standby") for layout in LAYOUTS]


def run_release(*arguments: str) -> dict:
    command = [*released_command(sys.argv[1]), *arguments, "--format=json"]
    return json.loads(subprocess.check_output(command))


def change_with_release(link: Link, command: str, *arguments: str) -> None:
    run_release("link", command, link.name, *arguments, "--admin", link.admin)


def status(link: Link) -> dict:
    return admin_get(link.admin, f"/v1/links/{link.name}")


@dataclass
class Topic:
    """A linked topic, and the offsets that its groups must have on the target.

    The group `stayed` consumes at the source, `moved` has moved to the target, and `local` has
    never existed at the source.
    """

    link: Link
    history: str
    offsets: dict[str, int] = field(default_factory=dict)

    @property
    def name(self) -> str:
        return f"{self.link.name}.{self.history}"

    @property
    def is_standby(self) -> bool:
        return self.link.name.startswith("standby")

    def group(self, role: str) -> str:
        return f"{self.name}.{role}"

    def status(self) -> dict:
        return next(topic for topic in status(self.link)["topics"] if topic["name"] == self.name)

    def commit(self, side: Side, role: str, offset: int) -> None:
        side.commit(self.group(role), self.name, offset)
        self.offsets[role] = offset

    def consume(self, side: Side, role: str) -> None:
        """Assert that a member continues at the group's offset, and commit one more record."""
        with closing(member(side.bootstrap, self.group(role), self.name)) as consumer:
            (message,) = consume(consumer, 1)
            assert message.offset() == self.offsets[role], self.group(role)
            consumer.commit(message, asynchronous=False)
        self.offsets[role] += 1

    def listed(self) -> dict[str, int | None]:
        target = self.link.target
        return {role: listed_offsets(target, self.group(role)).get(0) for role in self.offsets}

    def wait_for_offsets(self) -> None:
        eventually(lambda: self.listed() == self.offsets, f"{self.name} has {self.offsets}")

    def fill(self) -> None:
        self.link.source.create(self.name)
        self.link.source.send(self.name, BATCH)
        self.commit(self.link.source, "stayed", 3)
        self.commit(self.link.source, "moved", 2)

    def enact_history(self) -> None:
        link, only = self.link, ("--topic", self.name)
        if self.history == "failed-over":
            change_with_release(link, "failover", *only, "--yes")
        elif self.history == "no-reverse":
            change_with_release(link, "switch", *only, "--force", "--no-reverse")
        elif STATES[self.history] != "mirroring":
            change_with_release(link, "switch", *only, "--force")
        if self.history == "ended":
            change_with_release(link, "end-reverse", *only, "--yes")

        if STATES[self.history] != "mirroring":
            link.target.send(self.name, BATCH)
            self.commit(link.target, "moved", BATCH + 2)
        else:
            self.commit(link.target, "local" if self.is_standby else "moved", 5)

        if self.history == "recreated":
            # The release's sync may have overwritten the commit. The next one restores it from the
            # source, whose offsets are deleted with the topic.
            link.sync()
            self.wait_for_offsets()
            link.source.delete(self.name)
            link.source.create(self.name)
        elif self.history == "transactional":
            link.target.transaction(self.name, "value").commit_transaction(WAIT_SECONDS)

    def check_copying(self) -> None:
        link, state = self.link, STATES[self.history]
        if self.history == "recreated":
            assert link.target.bounds(self.name) == (0, BATCH)
        elif state == "mirroring":
            link.source.send(self.name, BATCH)
            if not self.is_standby:
                link.target.send(self.name, 1)
            link.wait_until_equal(self.name)
        else:
            link.target.send(self.name, BATCH)
            if self.history == "reversed":
                assert len(link.wait_until_equal(self.name)) == 3 * BATCH

    def switch_back(self) -> None:
        link = self.link
        link.wait_until_equal(self.name)
        link.run("switch", "--back", "--topic", self.name)
        assert link.source.committed(self.group("moved"), self.name) == self.offsets["moved"]
        self.consume(link.source, "moved")
        link.source.send(self.name, 1)
        link.wait_until_equal(self.name)
        link.sync()
        self.wait_for_offsets()

    def finish(self) -> None:
        """Take the topic through its remaining transitions to a final state."""
        link, only = self.link, ("--topic", self.name)
        if self.history == "mirroring":
            link.run("switch", *only, "--force")
            link.target.send(self.name, 1)
            self.consume(link.target, "moved")
        if self.history in {"mirroring", "reversed"}:
            self.switch_back()
        if self.history == "reversed":
            link.run("switch", *only, "--force")
        if STATES[self.history] == "reversed":
            link.run("end-reverse", *only, "--yes")
        elif STATES[self.history] == "mirroring":
            link.run("failover", *only, "--yes")


def create_links(source: DevCluster, target: DevCluster) -> dict[str, list[Topic]]:
    links = {}
    for name in LINKS:
        mode, layout = name.split("-", 1)
        link = Link(name, Side(source.bootstrap), target)
        links[name] = [Topic(link, history) for history in LAYOUTS[layout]]
        for topic in links[name]:
            topic.fill()
        options = ("--topic", f"{name}.*", *(["--standby"] if mode == "standby" else []))
        change_with_release(link, "create", "--from", source.bootstrap, *options)
    topics = [topic for topics in links.values() for topic in topics]
    for topic in topics:
        topic.wait_for_offsets()
        eventually(lambda t=topic: t.link.target.bounds(t.name) == (0, BATCH), "the first copy")
        topic.enact_history()
    for topic in topics:
        topic.wait_for_offsets()
        if topic.history == "paused":
            # The release's sync can overwrite a concurrent commit until the next sync.
            change_with_release(topic.link, "pause")
        if topic.history in STOPPED:
            eventually(lambda topic=topic: topic.status()["error"], f"{topic.name} stops")
    return links


def pack(archive: Path, directory: Path) -> None:
    options = ("--nodes=1", *(f"--set=headrace.{item}" for item in SETTINGS))
    clusters = []
    with ExitStack() as stack:
        for name, port in BASE_PORTS.items():
            folder = directory / name
            info = run_release("dev", "up", f"--dir={folder}", f"--base-port={port}", *options)
            clusters.append(DevCluster(folder, info))
            stack.callback(clusters[-1].down)
            run_release("cluster", "config", *PROPERTIES, "--admin", info["nodes"][0]["admin"])
        links = create_links(*clusters)
    offsets = {name: {t.history: t.offsets for t in topics} for name, topics in links.items()}
    (directory / "offsets.json").write_text(json.dumps(offsets))
    for config in directory.glob("*/node-0/headrace.yaml"):
        config.with_name("log").unlink()
        config.write_text(config.read_text().replace(str(directory), DIR_PLACEHOLDER))
    subprocess.run(["tar", "-C", directory, "-SJcf", archive, "."], check=True)


@contextmanager
def started(archive: Path, directory: Path):
    """Start the current version on an archive, and yield the topics of each link."""
    shutil.unpack_archive(archive, directory)
    for config in directory.glob("*/node-0/headrace.yaml"):
        config.write_text(config.read_text().replace(DIR_PLACEHOLDER, str(directory)))
    clusters = []
    with ExitStack() as stack:
        for name in BASE_PORTS:
            clusters.append(DevCluster.resume(directory / name))
            stack.callback(clusters[-1].down)
        source, target = clusters
        links = {}
        for name, topics in json.loads((directory / "offsets.json").read_text()).items():
            link = Link(name, Side(source.bootstrap), target)
            links[name] = [Topic(link, history, offsets) for history, offsets in topics.items()]
        yield links
    for cluster in clusters:
        assert not [line for line in cluster.unexpected_log_lines() if "link stopped" not in line]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work:
        pack(ARCHIVE_DIR / f"links-{sys.argv[1]}.tar.xz", Path(work))
