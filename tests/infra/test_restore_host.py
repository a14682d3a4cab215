"""`site.yml` with a bucket, and the documented restore, on a single host.

The tests run in file order. The bucket is a directory that survives `destroy.yml`.
"""

from __future__ import annotations

import json
import shlex

import pytest

from support.hosts.playbooks import play
from support.hosts.singlehost import newest_package, single_host
from support.inputs.manual import example

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1500)]
NAME = "headrace-test-restore"
ADDRESS = "10.88.233.31"
BUCKET = "/srv/backup"
CREDENTIALS = "/etc/headrace/storage-credentials"
SECRET = "bucket-s3cret"
TOPICS = {"clicks": {"partitions": 1, "config": {"remote.storage.enable": True}}}


@pytest.fixture(scope="module")
def host():
    with single_host(NAME, address=ADDRESS) as fresh:
        fresh.run("install", "-d", "-m", "1777", BUCKET)
        yield fresh


@pytest.fixture(scope="module")
def inventory(host, tmp_path_factory):
    return host.write_inventory(
        tmp_path_factory.mktemp("inventory"),
        headrace_package_file=str(newest_package()),
        headrace_preflight_min_free_bytes=1 << 30,
        headrace_storage_url=f"file://{BUCKET}",
        headrace_storage_credentials=f"AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY={SECRET}\n",
        headrace_topics=TOPICS,
    )


def test_site_sets_the_bucket_and_hides_the_credentials(host, inventory):
    assert SECRET not in play("site.yml", inventory, "--diff", "-vvv").must_pass().text
    assert host.run("stat", "-c", "%U:%G %a", CREDENTIALS).strip() == "root:headrace 640"
    status = json.loads(host.run("headrace", "storage", "status", "--format=json"))
    assert status["url"] == f"file://{BUCKET}"
    assert play("site.yml", inventory).must_pass().changed == {NAME: 0}


def test_credentials_are_removed_without_a_restart(host, inventory):
    process = host.run("systemctl", "show", "--property=MainPID", "headrace")
    options = ("--tags=configure,roll", '--extra-vars={"headrace_storage_credentials": ""}')
    assert play("site.yml", inventory, *options).must_pass().changed == {NAME: 1}
    assert host.exit_status("test", "-e", CREDENTIALS) == 1
    assert host.run("systemctl", "show", "--property=MainPID", "headrace") == process


@pytest.mark.parametrize("typo", ["headrace_restore_form", "headrace_backup_foldr"])
def test_a_misspelled_source_does_not_select_the_default_folder(inventory, typo):
    run = play("restore.yml", inventory, f"--extra-vars={typo}={BUCKET}").must_fail()
    assert f"Nothing was changed: {typo} is not a variable" in run.one_line


def test_the_documented_commands_restore_a_destroyed_cluster(host, inventory):
    host.run("sh", "-c", "echo saved | headrace topic produce clicks && headrace storage flush")
    play("destroy.yml", inventory, f"--extra-vars=headrace_remove_confirm={NAME}").must_pass()
    start = "ansible-playbook ansible/site.yml -i inventories/production --skip-tags"
    for line in example("install.md", start).splitlines():
        _, playbook, _, _, *options = shlex.split(line)
        options = [
            f"headrace_restore_from={BUCKET}" if "restore_from" in option else option
            for option in options
        ]
        play(playbook.removeprefix("ansible/"), inventory, *options).must_pass()
    assert "saved" in host.run("headrace", "topic", "consume", "clicks", "--until-end")
