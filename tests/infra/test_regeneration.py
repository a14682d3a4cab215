"""What an inventory keeps when it is generated again."""

from __future__ import annotations

import pytest
import yaml
from exported import EXPORTED

from headrace_infra import inventory, outputs

STACK = outputs.parse(EXPORTED)


def write(directory, stack=STACK, **options) -> dict:
    """Generate the inventory and return its groups."""
    file = inventory.write(stack, directory, **options)
    return yaml.safe_load(file.read_text())["all"]["children"]


def save(directory, groups: dict) -> None:
    (directory / "hosts.yml").write_text(yaml.safe_dump({"all": {"children": groups}}))


def package(directory, **options) -> str | None:
    return write(directory, **options)["headrace"]["vars"].get("headrace_package_file")


def test_the_package_changes_only_on_request(tmp_path):
    first, second = tmp_path / "first.deb", tmp_path / "second.deb"
    assert package(tmp_path) is None
    assert package(tmp_path, default=first) == str(first)
    assert package(tmp_path) == package(tmp_path, default=second) == str(first)
    assert package(tmp_path, package=second) == str(second)


def test_the_same_package_is_found_in_another_clone(tmp_path):
    write(tmp_path, package=tmp_path / "gone/headrace.deb")
    assert package(tmp_path, default=tmp_path / "headrace.deb") == str(tmp_path / "headrace.deb")


@pytest.mark.parametrize(("prefix", "is_added"), [("", False), ("# ", True)])
def test_an_inventory_with_a_repository_gets_no_package(tmp_path, prefix, is_added):
    (tmp_path / "group_vars/headrace").mkdir(parents=True)
    line = f"{prefix}headrace_package_repository: https://packages.example.com\n"
    (tmp_path / "group_vars/headrace/main.yml").write_text(line)
    assert (package(tmp_path, default=tmp_path / "headrace.deb") is not None) == is_added


def test_additions_are_kept(tmp_path):
    groups = write(tmp_path)
    groups["headrace"]["vars"] |= {"headrace_topics": {"flights": {}}, "headrace_strict": False}
    groups["headrace"]["vars"]["headrace_node_properties"]["shards"] = 2
    groups["headrace"]["hosts"]["hr-a1"]["headrace_accept_untuned"] = ["time_sync"]
    groups["headrace_monitoring"] = {"hosts": {"watch": {"ansible_host": "10.0.0.9"}}}
    groups["canaries"] = {"hosts": {"hr-b1": {}}, "children": {"rack_c": {}}}
    save(tmp_path, groups)
    assert write(tmp_path) == groups


def test_what_the_stack_drops_is_dropped(tmp_path):
    first, *others = EXPORTED["nodes"]
    before = EXPORTED | {
        "secured": True,
        "storage_url": "s3://backups/hr",
        "listeners": [{"name": "partners", "port": 9094}],
        "nodes": [first | {"dns_names": ["a.example.com"], "data_devices": ["/dev/vdb"]}, *others],
        "service_hosts": [first | {"name": "hr-monitor", "role": "monitor"}],
    }
    after = outputs.parse(EXPORTED | {"nodes": [first | {"rack": "z"}], "seeds": ["hr-a1"]})
    groups = write(tmp_path, outputs.parse(before))
    save(tmp_path, groups | {"canaries": {"hosts": {"hr-b1": None}}})
    assert write(tmp_path, after) == write(tmp_path / "fresh", after)


def test_an_edit_that_the_stack_overrides_is_named_and_saved(tmp_path):
    warnings: list[str] = []
    write(tmp_path, package=tmp_path / "first.deb")
    groups = write(tmp_path, package=tmp_path / "second.deb", warn=warnings.append)
    groups["headrace"]["vars"]["headrace_topics"] = {"flights": {}}
    groups["rack_a"]["hosts"]["hr-a1"] = None
    save(tmp_path, groups)
    write(tmp_path, warn=warnings.append)
    assert warnings == []
    groups["headrace"]["vars"] |= {"headrace_security": True, "headrace_storage_url": "s3://b"}
    groups["headrace"]["vars"]["headrace_node_properties"]["min_insync_replicas"] = 3
    groups["headrace_connect"] = {"hosts": {"worker": {"headrace_advertised_address": "10.0.0.9"}}}
    save(tmp_path, groups)
    edited = (tmp_path / "hosts.yml").read_text()
    write(tmp_path, warn=warnings.append)
    write(tmp_path, warn=warnings.append)
    (warning,) = warnings
    names = "headrace_connect, headrace_security, headrace_storage_url, min_insync_replicas"
    assert f"removed {names} in hosts.yml" in warning
    assert (tmp_path / ".hosts.yml.previous").read_text() == edited
    inventory.remove(tmp_path)
    assert not tmp_path.exists()


def test_an_unreadable_inventory_is_not_replaced(tmp_path):
    text = "all: {vars: {password: !vault secret}}\n"
    (tmp_path / "hosts.yml").write_text(text)
    with pytest.raises(ValueError, match="move encrypted values to group_vars"):
        write(tmp_path)
    assert (tmp_path / "hosts.yml").read_text() == text


@pytest.mark.parametrize("name", ["hosts.yml", "hosts.ini"])
def test_handwritten_inventories_are_recognized(tmp_path, name):
    assert not inventory.is_handwritten(tmp_path)
    write(tmp_path / "generated")
    assert not inventory.is_handwritten(tmp_path / "generated")
    (tmp_path / name).touch()
    assert inventory.is_handwritten(tmp_path)
