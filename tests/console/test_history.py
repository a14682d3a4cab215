"""The console's history: what is kept, for how long, and over a restart."""

from __future__ import annotations

import time

import pytest

from headrace.console.history import GROUPS_MAX, TOPICS_MAX, History, Ring

HOUR, DAY, WEEKS = 3600, 86_400, 14 * 86_400
NODE = ("node", "written")


def test_the_worst_value_of_a_step_is_kept_and_a_gap_is_a_gap():
    ring = Ring(10, 6)
    for at, value in ((100, 1), (104, 5), (109, 2), (130, 3)):
        ring.note(at, value)
    assert ring.points(135) == [(100, 5), (110, None), (120, None), (130, 3)]
    assert ring.points(165) == [(130, 3), (140, None), (150, None), (160, None)]
    ring.note(1000, 7)
    assert ring.points(1009) == [(1000, 7)]


def test_two_weeks_are_kept_more_and_more_roughly():
    history, now = History(), 1_800_000_000
    for at in range(now - WEEKS, now, 60):
        history.note(NODE, at, at % 7)
    assert len(history.points(NODE, now, HOUR)) == pytest.approx(360, abs=6)
    assert len(history.points(NODE, now, DAY)) == pytest.approx(1440, abs=2)
    assert len(history.points(NODE, now, WEEKS)) == pytest.approx(1344, abs=2)


def test_it_outlives_the_node_and_a_broken_file_hurts_nobody(tmp_path):
    file, now = tmp_path / "console" / "history", time.time()
    history = History()
    history.note(NODE, now, 42)
    history.marks.append((now, "Node 2 is down"))
    history.save(file)
    again = History()
    again.load(file)
    assert again.points(NODE, now, HOUR) == history.points(NODE, now, HOUR)
    assert again.marks == history.marks
    for content in (b"", b"{}\n", file.read_bytes()[:-9]):
        file.write_bytes(content)
        History().load(file)


def test_it_does_not_grow(tmp_path):
    history, now = History(), time.time()
    for number in range(2 * TOPICS_MAX):
        history.note(("topic", f"t{number}"), now, 1)
    for number in range(2 * GROUPS_MAX):
        for what in ("records", "seconds"):
            history.note(("group", f"g{number}", what), now, 1)
    for node in range(30):
        history.note(("other", str(node), "written"), now, 1)
    history.save(tmp_path / "history")
    assert (tmp_path / "history").stat().st_size < 8_000_000
    # What is silent for long makes room.
    history.note(("topic", "fresh"), now + DAY, 1)
    assert history.points(("topic", "fresh"), now + DAY, HOUR)
