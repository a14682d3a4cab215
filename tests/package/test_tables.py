"""`site.yml` installs headrace-tables beside the broker, whose service then runs the workers."""

from __future__ import annotations

import json
import shutil

import pytest

from support.clients.records import eventually
from support.hosts.playbooks import play
from support.hosts.singlehost import newest_package, single_host

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1500)]


def test_a_table_in_the_inventory_needs_no_manual_step(tmp_path):
    with single_host("headrace-test-tables", address="10.88.0.114") as host:
        inventory = host.write_inventory(
            tmp_path,
            headrace_package_file=str(shutil.copy(newest_package(), tmp_path)),
            headrace_topics={"clicks": {"partitions": 1}},
            headrace_tables={"clicks": {"topic": "clicks", "columns": {"n": "long"}}},
        )
        refusal = play("site.yml", inventory).must_fail()
        assert "make tables" in refusal.one_line
        assert refusal.changed == {host.name: 0}

        shutil.copy(newest_package("headrace-tables_*.deb"), tmp_path)
        play("site.yml", inventory).must_pass()
        host.run("sh", "-c", """echo '{"n":1}' | headrace topic produce clicks""")

        def status() -> dict:
            return json.loads(host.run("headrace", "table", "describe", "clicks", "--format=json"))

        eventually(lambda: status()["rows"] == 1, "the table has the record", 300, 2)
        assert host.run("cat", f"/proc/{status()['pid']}/oom_score_adj").strip() == "1000"
        assert play("site.yml", inventory).must_pass().changed == {host.name: 0}
