"""Lifecycle of the AWS stack, using the real Pulumi engine, awsdouble.py and a local moto."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import boto3
import pytest
import releasedprogram
import yaml
from moto.server import ThreadedMotoServer

from headrace_infra import engine, inventory, outputs, paths

from support.inputs.manual import example

REGION, NAME = "eu-central-1", "test"
NODES = {"a1": {"zone": "a"}, "b1": {"zone": "b"}, "c1": {"zone": "c"}}
EXTRA_NODES = {"a2": {"zone": "a"}, "m1": {"zone": "b", "role": "monitor"}}
pytestmark = pytest.mark.hosts


class Stack:
    """A temporary Pulumi project. `change` rewrites its stack configuration."""

    def __init__(self, directory: Path, image: str, name: str = NAME) -> None:
        self._directory = directory
        self._name = name
        self.use_program(paths.PROJECT_DIRECTORY)
        self._aws = {"ssh_public_key": "ssh-ed25519 AAAAC3Nz", "ami": image, "keep_addresses": True}
        self.change(NODES)
        self.pulumi("stack", "init", name)

    def use_program(self, program: Path) -> None:
        self._program = program
        project = {"name": "headrace", "runtime": "python", "main": str(program)}
        (self._directory / "Pulumi.yaml").write_text(yaml.safe_dump(project))

    def change(self, nodes: dict, **aws: object) -> None:
        config = {
            "aws:region": REGION,
            "headrace:target": "aws",
            "headrace:nodes": nodes,
            "headrace:aws": {**self._aws, **aws},
        }
        file = self._directory / f"Pulumi.{self._name}.yaml"
        file.write_text(yaml.safe_dump({"config": config}))

    def pulumi(self, *arguments: str) -> str:
        process = self.run(*arguments)
        assert process.returncode == 0, process.stdout[-6000:] + process.stderr[-2000:]
        return process.stdout

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = ["pulumi", *arguments, "--non-interactive"]
        if arguments[0] != "stack":
            command += ["--stack", self._name]
        return subprocess.run(
            command,
            cwd=self._directory,
            env=engine.environment() | {"PYTHONPATH": str(self._program)},
            check=False,
            capture_output=True,
            text=True,
            timeout=300,
        )

    def must_fail(self, *arguments: str) -> str:
        process = self.run(*arguments)
        assert process.returncode != 0
        return " ".join((process.stdout + process.stderr).split())


@pytest.fixture(scope="module")
def ec2(tmp_path_factory):
    server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    server.start()
    host, port = server.get_host_and_port()
    directory = tmp_path_factory.mktemp("aws")
    plugin = directory / "pulumi-resource-aws"
    double = Path(__file__).with_name("awsdouble.py")
    plugin.write_text(f'#!/bin/sh\nexec "{sys.executable}" -u "{double}" "$@"\n')
    plugin.chmod(0o755)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(directory), prepend=":")
        patch.setenv("PULUMI_BACKEND_URL", f"file://{directory}")
        patch.setenv("PULUMI_HOME", str(directory / "home"))
        patch.setenv("PULUMI_CONFIG_PASSPHRASE", "")
        patch.setenv("AWS_ENDPOINT_URL", f"http://{host}:{port}")
        patch.setenv("PULUMI_DISABLE_AUTOMATIC_PLUGIN_ACQUISITION", "true")
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        patch.setenv("AWS_ACCESS_KEY_ID", "test")
        patch.setenv("AWS_SECRET_ACCESS_KEY", "test")
        patch.setenv("AWS_DEFAULT_REGION", REGION)
        yield boto3.client("ec2")
    server.stop()


@pytest.fixture(scope="module")
def images(ec2) -> list[str]:
    return [image["ImageId"] for image in ec2.describe_images()["Images"][:2]]


@pytest.fixture(scope="module")
def stack(ec2, images, tmp_path_factory) -> Stack:  # noqa: ARG001 - the server must run
    """A stack that the last release created and this program updated."""
    project = Stack(tmp_path_factory.mktemp("project"), images[0])
    project.use_program(releasedprogram.extract(tmp_path_factory.mktemp("released")))
    project.pulumi("up", "--yes", "--skip-preview")
    project.use_program(paths.PROJECT_DIRECTORY)
    project.upgrade_preview = project.pulumi("preview", "--json")
    project.pulumi("up", "--yes", "--skip-preview")
    return project


def machines(ec2) -> dict[str, dict]:
    instances = [
        instance
        for reservation in ec2.describe_instances()["Reservations"]
        for instance in reservation["Instances"]
        if instance["State"]["Name"] != "terminated"
    ]
    return {
        tag["Value"]: instance
        for instance in instances
        for tag in instance["Tags"]
        if tag["Key"] == "Name"
    }


def disks(ec2) -> dict[str, dict]:
    return {
        tag["Value"]: volume
        for volume in ec2.describe_volumes()["Volumes"]
        for tag in volume.get("Tags", [])
        if tag["Key"] == "headrace:host"
    }


def ids(ec2) -> dict[str, str]:
    return {name: machine["InstanceId"] for name, machine in machines(ec2).items()}


def types(ec2) -> dict[str, str]:
    return {name: machine["InstanceType"] for name, machine in machines(ec2).items()}


def test_up_creates_three_instances_and_is_idempotent(stack, ec2):
    assert sorted(machines(ec2)) == ["hr-a1", "hr-b1", "hr-c1"]
    assert {disk["Attachments"][0]["InstanceId"] for disk in disks(ec2).values()} == set(
        ids(ec2).values()
    )
    stack.pulumi("preview", "--refresh", "--expect-no-changes")


def test_released_stack_only_gains_guards_and_routes(stack):
    changes = releasedprogram.changes(stack.upgrade_preview)
    assert changes == {("create", "Guard"), ("create", "Route")}


def test_outputs_produce_a_valid_inventory(stack, ec2, tmp_path):
    stack_outputs = outputs.parse(
        json.loads(stack.pulumi("stack", "output", "--json", "--stack", NAME))
    )
    inventory.write(stack_outputs, tmp_path)
    listing = subprocess.run(
        [
            Path(sys.executable).with_name("ansible-inventory"),
            "-i",
            tmp_path / "hosts.yml",
            "--list",
        ],
        check=True,
        capture_output=True,
        text=True,
    )
    hosts = json.loads(listing.stdout)["_meta"]["hostvars"]
    addresses = {name: machine["PrivateIpAddress"] for name, machine in machines(ec2).items()}
    assert {name: host["headrace_advertised_address"] for name, host in hosts.items()} == addresses


def test_refresh_repairs_drift_and_keeps_added_routes(stack, ec2):
    changed = ids(ec2)["hr-b1"]
    ec2.stop_instances(InstanceIds=[changed])
    ec2.modify_instance_attribute(InstanceId=changed, InstanceType={"Value": "m5.large"})
    (group,) = ec2.describe_security_groups(
        Filters=[{"Name": "description", "Values": ["Headrace brokers"]}]
    )["SecurityGroups"]
    rule = next(r for r in group["IpPermissions"] if r["FromPort"] == 33145)
    ec2.revoke_security_group_ingress(GroupId=group["GroupId"], IpPermissions=[rule])
    table = next(t for t in ec2.describe_route_tables()["RouteTables"] if len(t["Routes"]) > 1)
    peering = ec2.create_vpc_peering_connection(
        VpcId=table["VpcId"], PeerVpcId=ec2.describe_vpcs()["Vpcs"][0]["VpcId"]
    )["VpcPeeringConnection"]
    ec2.create_route(
        RouteTableId=table["RouteTableId"],
        DestinationCidrBlock="172.31.0.0/16",
        VpcPeeringConnectionId=peering["VpcPeeringConnectionId"],
    )
    tables = ec2.describe_route_tables()["RouteTables"]
    stack.pulumi("up", "--yes", "--refresh")
    assert ec2.describe_route_tables()["RouteTables"] == tables
    assert types(ec2)["hr-b1"] == "m7i.large"
    (group,) = ec2.describe_security_groups(GroupIds=[group["GroupId"]])["SecurityGroups"]
    assert 33145 in {rule["FromPort"] for rule in group["IpPermissions"]}


def test_machines_are_resized_one_at_a_time(stack, ec2):
    before = ids(ec2)
    stack.change(NODES, instance_type="m7i.2xlarge")
    output = stack.must_fail("preview")
    assert "would stop hr-" in output
    assert "instance_type" in output
    assert set(types(ec2).values()) == {"m7i.large"}
    stack.change({**NODES, "a1": {"zone": "a", "instance_type": "m7i.2xlarge"}})
    stack.pulumi("up", "--yes")
    assert types(ec2) == {"hr-a1": "m7i.2xlarge", "hr-b1": "m7i.large", "hr-c1": "m7i.large"}
    assert ids(ec2) == before
    stack.change(NODES)
    stack.pulumi("up", "--yes")


def test_new_ami_applies_only_to_the_replaced_instance(stack, ec2, images):
    before, volumes = machines(ec2), disks(ec2)
    stack.change(NODES, ami=images[1])
    stack.pulumi("preview", "--expect-no-changes")
    stack.change(NODES, ami=images[1], replace="b1")
    stack.pulumi("up", "--yes")
    after = machines(ec2)
    assert {name: machine["ImageId"] for name, machine in after.items()} == {
        "hr-a1": images[0],
        "hr-b1": images[1],
        "hr-c1": images[0],
    }
    assert after["hr-a1"]["InstanceId"] == before["hr-a1"]["InstanceId"]
    assert after["hr-b1"]["InstanceId"] != before["hr-b1"]["InstanceId"]
    assert after["hr-b1"]["PrivateIpAddress"] == before["hr-b1"]["PrivateIpAddress"]
    disk = disks(ec2)["hr-b1"]
    assert disk["VolumeId"] == volumes["hr-b1"]["VolumeId"]
    assert disk["Attachments"][0]["InstanceId"] == after["hr-b1"]["InstanceId"]


def publish_image(ec2, serial: int) -> str:
    return ec2.register_image(Name=f"debian-12-amd64-{serial}")["ImageId"]


def test_replace_acts_once_per_request(stack, ec2):
    def recreated(**aws: object) -> list[str]:
        before = ids(ec2)
        stack.change(NODES, ami=None, **aws)
        stack.pulumi("up", "--yes", "--skip-preview")
        return [name for name, instance_id in ids(ec2).items() if instance_id != before[name]]

    publish_image(ec2, 1)
    assert recreated(replace="c1") == ["hr-c1"]
    newer = publish_image(ec2, 2)
    assert recreated(replace="c1", client_cidrs=["10.50.0.0/16"]) == []
    assert recreated() == []
    assert recreated(replace="c1") == ["hr-c1"]
    assert machines(ec2)["hr-c1"]["ImageId"] == newer
    assert recreated(replace="c1", ssh_public_key="ssh-ed25519 AAAANewKey") == ["hr-c1"]
    assert recreated() == []


def test_preview_rejects_changes_that_need_a_new_instance(stack):
    stack.change({**NODES, "a1": {"zone": "a", "instance_type": "m7g.xlarge"}})
    output = stack.must_fail("preview")
    assert "m7g.xlarge cannot boot" in output
    assert "m7i.large sustains only 77" in output
    stack.change(NODES, keep_addresses=False)
    assert "protect" in stack.must_fail("preview")


def test_cluster_scales_out_and_in(stack, ec2):
    before = ids(ec2)
    stack.change({**NODES, **EXTRA_NODES})
    stack.pulumi("up", "--yes")
    grown = ids(ec2)
    assert len(grown) == 5
    assert before.items() <= grown.items()
    stack.change(NODES)
    assert "protected" in stack.must_fail("up", "--yes")
    assert ids(ec2) == grown
    stack.change({**NODES, **EXTRA_NODES}, retired=list(EXTRA_NODES))
    stack.pulumi("up", "--yes")
    stack.change(NODES)
    stack.pulumi("up", "--yes")
    assert ids(ec2) == before
    assert sorted(disks(ec2)) == sorted(before)


def essentials(ec2, zone_id: str) -> dict[str, object]:
    """Return what the brokers need in order to run and be reachable."""
    iam, route53 = boto3.client("iam"), boto3.client("route53")
    roles = [role["RoleName"] for role in iam.list_roles()["Roles"]]
    records = route53.list_resource_record_sets(HostedZoneId=zone_id)["ResourceRecordSets"]
    return {
        "instances": {m["InstanceId"]: m["State"]["Name"] for m in machines(ec2).values()},
        "attachments": {name: disk["Attachments"] for name, disk in disks(ec2).items()},
        "rules": ec2.describe_security_groups()["SecurityGroups"],
        "routes": ec2.describe_route_tables()["RouteTables"],
        "nat": [gateway["State"] for gateway in ec2.describe_nat_gateways()["NatGateways"]],
        "endpoints": [entry["State"] for entry in ec2.describe_vpc_endpoints()["VpcEndpoints"]],
        "policies": [iam.list_role_policies(RoleName=role)["PolicyNames"] for role in roles],
        "names": {record["Name"] for record in records},
    }


@pytest.mark.timeout(900)
def test_skipping_the_preview_does_not_harm_a_broker(stack, ec2):
    zone = boto3.client("route53").create_hosted_zone(Name="example.org", CallerReference="guard")
    dns = {"zone_id": zone["HostedZone"]["Id"].split("/")[-1], "domain": "example.org"}
    # A pending `replace` leaves the instance itself unprotected.
    stack.change(NODES, dns=dns, replace="a1")
    stack.pulumi("up", "--yes", "--skip-preview")
    before = essentials(ec2, dns["zone_id"])
    assert list(before["instances"].values()) == ["running"] * 3
    subnets = {name[-2]: machine["SubnetId"] for name, machine in machines(ec2).items()}
    same_vpc = {"vpc_id": machines(ec2)["hr-a1"]["VpcId"], "subnets": subnets}
    for command, nodes, aws in (
        ("destroy", NODES, {}),
        ("destroy --continue-on-error", NODES, {}),
        ("destroy --exclude-protected", NODES, {}),
        ("destroy --target=**VolumeAttachment::hr-a1-data --target-dependents", NODES, {}),
        ("up", NODES, {"vpc_cidr": "10.41.0.0/16"}),
        ("up", {"a1": NODES["a1"]}, {}),
        ("up --continue-on-error", NODES, {"network": same_vpc}),
        ("destroy --continue-on-error", NODES, {}),
    ):
        stack.change(nodes, dns=dns, **aws)
        process = stack.run(*command.split(), "--yes", "--skip-preview")
        assert essentials(ec2, dns["zone_id"]) == before, (command, nodes, aws)
        assert "protect" in process.stdout + process.stderr
        assert (process.returncode == 0) == ("--exclude-protected" in command)


def test_a_cluster_is_destroyed_only_after_it_was_retired(stack, ec2):
    assert "protected" in stack.must_fail("destroy", "--yes")
    assert len(machines(ec2)) == 3
    stack.change(NODES, retired=list(NODES))
    stack.pulumi("up", "--yes")
    stack.pulumi("destroy", "--yes")
    assert machines(ec2) == {}
    assert disks(ec2) == {}
    assert all(vpc["IsDefault"] for vpc in ec2.describe_vpcs()["Vpcs"])


def test_a_bucket_replaces_nothing_and_outlives_the_stack(images, tmp_path):
    stack, s3 = Stack(tmp_path, images[0], "bucket"), boto3.client("s3")
    nodes = {"a1": {"zone": "a"}, "w1": {"zone": "a", "role": "connect"}}
    stack.change(nodes, retired=list(nodes))
    stack.pulumi("up", "--yes", "--skip-preview")
    stack.change(nodes, retired=list(nodes), bucket={"create": True})
    changes = releasedprogram.changes(stack.pulumi("preview", "--json"))
    # The Connect host gets an instance profile without access to the bucket.
    assert {change for change in changes if change[0] != "create"} == {("update", "Instance")}
    stack.pulumi("up", "--yes", "--skip-preview")
    url = stack.pulumi("stack", "output", "storage_url", "--stack", "bucket").strip()
    stack.pulumi("destroy", "--yes", "--skip-preview")
    (name,) = [entry["Name"] for entry in s3.list_buckets()["Buckets"]]
    assert url == f"s3://{name}/hr?region={REGION}"
    assert "aws:SecureTransport" in s3.get_bucket_policy(Bucket=name)["Policy"]
    assert all(s3.get_public_access_block(Bucket=name)["PublicAccessBlockConfiguration"].values())
    assert s3.get_bucket_encryption(Bucket=name)["ServerSideEncryptionConfiguration"]["Rules"]


def test_documented_commands_work_with_a_bare_python(ec2, tmp_path):
    publish_image(ec2, 0)
    project = tmp_path / "pulumi"
    shutil.copytree(paths.PROJECT_DIRECTORY, project, ignore=shutil.ignore_patterns("venv"))
    zone = boto3.client("route53").create_hosted_zone(Name="example.com", CallerReference="test")
    dns = {"zone_id": zone["HostedZone"]["Id"].split("/")[-1], "domain": "example.com"}
    with (project / "Pulumi.aws.yaml").open("a") as file:
        file.write(f"    dns: {dns}\n")
    (tmp_path / "id_ed25519.pub").write_text("ssh-ed25519 AAAAC3Nz ann@laptop\n")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path / "bare"], check=True)
    environment = engine.environment() | {"PYTHONPATH": "", "PULUMI_SKIP_CONFIRMATIONS": "true"}
    environment["PATH"] = f"{tmp_path}/bare/bin:{environment['PATH']}"
    process = subprocess.run(
        ["bash", "-ec", example("aws.md", "cd pulumi").replace("~/.ssh", str(tmp_path))],
        cwd=tmp_path, env=environment, input="", capture_output=True, text=True, check=False,
    )  # fmt: skip
    output = process.stdout + process.stderr
    assert process.returncode == 0, output[-6000:]
    assert "headrace:aws." not in output, "the default settings cause a warning"
    assert "deprecated" not in output
    hosts = (tmp_path / "inventories/aws/hosts.yml").read_text()
    for name in ("hr-a1", "hr-b1", "hr-c1"):
        assert ids(ec2)[name] in hosts
        assert f"{name}.example.com" in hosts
    assert (tmp_path / "inventories/.current").resolve() == tmp_path / "inventories/aws"
    # The instances are protected, so the inventory must stay too.
    destroy = ["pulumi", "destroy", "--skip-preview", "--continue-on-error"]
    refused = subprocess.run(destroy, cwd=project, env=environment, input=b"", check=False)
    assert refused.returncode != 0
    assert (tmp_path / "inventories/aws/hosts.yml").read_text() == hosts
