"""Resources and safeguards of the AWS stack, checked against Pulumi mocks."""

from __future__ import annotations

import json
import subprocess
from ipaddress import IPv4Network

import pulumi
import pytest
import recording  # import first: it suppresses the SDK's import warnings
import yaml

from headrace_infra import cloud, compose, config, inventory, network, outputs

from support.inputs.manual import example

NODES = {"a1": {"zone": "a"}, "b1": {"zone": "b"}, "c1": {"zone": "c"}}
OWN_VPC = {"vpc_id": "vpc-1", "subnets": {"a": "subnet-1"}}
INSTANCE = "aws:ec2/instance:Instance"
VOLUME = "aws:ebs/volume:Volume"
INGRESS = "aws:vpc/securityGroupIngressRule:SecurityGroupIngressRule"
EGRESS = "aws:vpc/securityGroupEgressRule:SecurityGroupEgressRule"
RECORD = "aws:route53/record:Record"
SUBNET = "aws:ec2/subnet:Subnet"
TAGGED = {INSTANCE, VOLUME, INGRESS, EGRESS, SUBNET, "aws:ec2/vpc:Vpc", "aws:iam/role:Role"}


def settings(
    nodes: dict | None = None, security: dict | None = None, **changes: object
) -> config.Settings:
    aws = {
        "ami": "ami-0123456789abcdef0",
        "ssh_public_key": "ssh-ed25519 AAAAC3Nz",
        "client_cidrs": ["10.50.0.0/16"],
        "operator_cidrs": ["10.60.0.0/24"],
        **changes,
    }
    stack = {"target": "aws", "nodes": nodes or NODES, "aws": aws, "region": "eu-central-1"}
    return config.Settings.model_validate({**stack, **(security or {})})


@pytest.fixture(scope="module")
def stack() -> recording.Recorded:
    return recording.run(settings())


def test_three_nodes_named_by_zone(stack):
    instances = stack.of(INSTANCE)
    assert sorted(instances) == ["hr-a1", "hr-b1", "hr-c1"]
    for name, instance in instances.items():
        assert instance.inputs["availabilityZone"] == f"eu-central-1{name[-2]}"
        assert instance.inputs["subnetId"] == f"hr-private-{name[-2]}-id"
        assert instance.inputs["tags"]["Name"] == name


def test_every_resource_is_tagged_with_its_cluster(stack):
    tagged = [resource for resource in stack.resources if resource.type in TAGGED]
    assert {resource.type for resource in tagged} == TAGGED
    assert all(resource.inputs["tags"]["headrace:cluster"] == "hr" for resource in tagged)


def test_only_imdsv2_is_served(stack):
    for instance in stack.of(INSTANCE).values():
        options = instance.inputs["metadataOptions"]
        assert options["httpTokens"] == "required"
        assert options["httpPutResponseHopLimit"] == 1


def test_every_disk_is_encrypted(stack):
    assert len(stack.of(VOLUME)) == 3
    assert all(volume.inputs["encrypted"] is True for volume in stack.of(VOLUME).values())
    for instance in stack.of(INSTANCE).values():
        assert instance.inputs["rootBlockDevice"]["encrypted"] is True


def test_gp3_data_volumes_are_attached_in_the_same_zone(stack):
    attachments = stack.of("aws:ec2/volumeAttachment:VolumeAttachment")
    for name, volume in stack.of(VOLUME).items():
        host = name.removesuffix("-data")
        assert volume.inputs["type"] == "gp3"
        assert volume.inputs["iops"] == 3000
        assert volume.inputs["throughput"] == 125
        instance = stack.of(INSTANCE)[host]
        assert volume.inputs["availabilityZone"] == instance.inputs["availabilityZone"]
        assert attachments[name].inputs["instanceId"] == f"{host}-id"
        assert attachments[name].inputs["volumeId"] == f"{name}-id"


def test_instances_and_volumes_are_protected(stack):
    for volume in stack.of(VOLUME).values():
        assert volume.protect
        assert volume.retain_on_delete
    for instance in stack.of(INSTANCE).values():
        assert instance.protect
        assert instance.inputs["disableApiTermination"] is True
        assert set(instance.ignore_changes) >= {"ami", "userData"}


def test_retiring_a_node_lifts_the_protection_of_that_node_only():
    stack = recording.run(settings(retired=["b1"]))
    protected = {name: resource.protect for name, resource in stack.of(INSTANCE).items()}
    assert protected == {"hr-a1": True, "hr-b1": False, "hr-c1": True}
    retained = {name: resource.retain_on_delete for name, resource in stack.of(VOLUME).items()}
    assert retained == {"hr-a1-data": True, "hr-b1-data": False, "hr-c1-data": True}
    assert stack.of(INSTANCE)["hr-b1"].inputs["disableApiTermination"] is False


def test_nothing_is_exposed_to_the_internet(stack):
    assert stack.of(INGRESS)
    for rule in stack.of(INGRESS).values():
        assert not (rule.inputs["fromPort"] <= 22 <= rule.inputs["toPort"])
        assert rule.inputs["ipProtocol"] != "-1"
        assert rule.inputs.get("cidrIpv4") != "0.0.0.0/0"
        assert "cidrIpv6" not in rule.inputs
    for instance in stack.of(INSTANCE).values():
        assert instance.inputs["associatePublicIpAddress"] is False
    assert all(not subnet.inputs["mapPublicIpOnLaunch"] for subnet in stack.of(SUBNET).values())
    groups = stack.of("aws:ec2/securityGroup:SecurityGroup").values()
    assert all("ingress" not in group.inputs and "egress" not in group.inputs for group in groups)


def test_clients_and_operators_reach_their_ports_only(stack):
    by_cidr = {
        (rule.inputs["cidrIpv4"], rule.inputs["fromPort"])
        for rule in stack.of(INGRESS).values()
        if "cidrIpv4" in rule.inputs and rule.inputs["fromPort"] != 443
    }
    clients = {("10.50.0.0/16", port) for port in (9092, 8081, 8082)}
    assert by_cidr == {*clients, *(("10.60.0.0/24", port) for port in (9644, 9100, 8080))}
    from_brokers = {
        rule.inputs["fromPort"]
        for rule in stack.of(INGRESS).values()
        if "referencedSecurityGroupId" in rule.inputs
    }
    assert from_brokers == {9092, 33145, 9644, 9100, 8081, 8082}


@pytest.mark.parametrize(("open_ports", "ports"), [(True, {9092, 9093}), (False, {9093})])
def test_secured_cluster_allows_only_its_enabled_ports(open_ports, ports):
    stack = recording.run(settings(security={"security": True, "open_ports": open_ports}))
    from_clients = {
        rule.inputs["fromPort"]
        for rule in stack.of(INGRESS).values()
        if rule.inputs.get("cidrIpv4") == "10.50.0.0/16"
    }
    assert from_clients == {*ports, 8081, 8082}


def test_internet_egress_is_limited_to_http_and_https(stack):
    anywhere = {
        rule.inputs["fromPort"]
        for rule in stack.of(EGRESS).values()
        if rule.inputs.get("cidrIpv4") == "0.0.0.0/0"
    }
    assert anywhere == {80, 443}


def test_iam_role_allows_only_session_manager(stack):
    (policy,) = stack.of("aws:iam/rolePolicy:RolePolicy").values()
    actions = {
        action
        for statement in json.loads(policy.inputs["policy"])["Statement"]
        for action in statement["Action"]
    }
    assert actions
    assert all(action.startswith(("ssm:Update", "ssmmessages:")) for action in actions)
    assert not any("*" in action for action in actions)


def test_user_data_holds_the_public_key_and_no_secret(stack):
    for instance in stack.of(INSTANCE).values():
        assert "ssh-ed25519 AAAAC3Nz" in instance.inputs["userData"]
        assert "PRIVATE" not in instance.inputs["userData"]
        assert "password" not in instance.inputs["userData"].lower()


def test_each_zone_has_its_own_subnet_and_nat_gateway(stack):
    private = {n: s.inputs["cidrBlock"] for n, s in stack.of(SUBNET).items() if "private" in n}
    assert private == {
        "hr-private-a": "10.40.0.0/20",
        "hr-private-b": "10.40.16.0/20",
        "hr-private-c": "10.40.32.0/20",
    }
    assert len(stack.of("aws:ec2/natGateway:NatGateway")) == 3


def test_removing_a_zone_does_not_renumber_the_others(stack):
    fewer = recording.run(settings({"a1": {"zone": "a"}, "c1": {"zone": "c"}}))
    for type_ in (SUBNET, INSTANCE, VOLUME):
        for name, resource in fewer.of(type_).items():
            assert resource.inputs == stack.of(type_)[name].inputs


def test_no_two_subnets_overlap():
    vpc = IPv4Network("10.40.0.0/16")
    blocks = [IPv4Network(network.private_cidr(vpc, zone)) for zone in "abcdefgh"]
    blocks += [IPv4Network(network.public_cidr(vpc, zone)) for zone in "abcdefgh"]
    assert all(block.subnet_of(vpc) for block in blocks)
    assert not any(a.overlaps(b) for i, a in enumerate(blocks) for b in blocks[i + 1 :])


def test_every_resource_has_a_parent_component(stack):
    assert all(resource.parent for resource in stack.resources)
    assert all(
        ":headrace:infra:" in resource.parent or resource.parent.endswith("headrace-test")
        for resource in stack.resources
        if resource.type.startswith("aws:")
    )


def test_outputs_match_the_shared_schema(stack):
    exported = outputs.parse(stack.exports)
    assert exported.target == "aws"
    assert [node.rack for node in exported.nodes] == ["a", "b", "c"]
    assert exported.nodes[1].ssh_host == "hr-b1-id"
    assert exported.nodes[1].volume_ids == ("hr-b1-data-id",)
    assert exported.bootstrap == "10.40.0.10:9092,10.40.0.11:9092,10.40.0.12:9092"
    assert exported.seeds == ("hr-a1", "hr-b1", "hr-c1")
    assert exported.access.method == "ssm"


def test_a_new_machine_gets_the_newest_image_of_its_family():
    stack = recording.run(settings(ami=None, image="debian-13"))
    images = {instance.inputs["ami"] for instance in stack.of(INSTANCE).values()}
    assert images == {"newest of debian-13-amd64-*"}


def test_one_machine_can_be_changed_before_the_others():
    nodes = {**NODES, "b1": {"zone": "b", "instance_type": "m7i.2xlarge", "ami": "ami-12345678"}}
    stack = recording.run(settings(nodes))
    types = {name: resource.inputs["instanceType"] for name, resource in stack.of(INSTANCE).items()}
    assert types == {"hr-a1": "m7i.large", "hr-b1": "m7i.2xlarge", "hr-c1": "m7i.large"}
    assert stack.of(INSTANCE)["hr-b1"].inputs["ami"] == "ami-12345678"
    assert [node["instance_type"] for node in stack.exports["nodes"]] == list(types.values())


def test_instance_store_replaces_ebs_volumes():
    stack = recording.run(settings(instance_store=True, instance_type="i4i.xlarge"))
    assert not stack.of(VOLUME)
    assert [node["volume_ids"] for node in stack.exports["nodes"]] == [[]] * 3
    with pytest.raises(Exception, match="large has no instance store"):
        recording.run(settings(instance_store=True))


def test_an_address_outlives_its_machine():
    stack = recording.run(settings(keep_addresses=True))
    for name, instance in stack.of(INSTANCE).items():
        assert "subnetId" not in instance.inputs
        first = instance.inputs["primaryNetworkInterface"]
        assert first["networkInterfaceId"] == f"{name}-address-id"


def test_existing_vpc_can_be_used(tmp_path):
    subnets = {zone: f"subnet-{zone}" for zone in "abc"}
    stack = recording.run(
        settings(
            network={"vpc_id": "vpc-12", "subnets": subnets},
            dns={"zone_id": "Z1", "domain": "stream.example.com"},
            tags={"owner": "ann"},
            security_group_ids=["sg-12"],
        )
    )
    assert not stack.of("aws:ec2/vpc:Vpc")
    assert not stack.of(SUBNET)
    for name, instance in stack.of(INSTANCE).items():
        assert instance.inputs["subnetId"] == f"subnet-{name[-2]}"
        assert instance.inputs["vpcSecurityGroupIds"][1] == "sg-12"
        assert instance.inputs["tags"]["owner"] == "ann"
    names = {r.inputs["name"]: r.inputs["records"] for r in stack.of(RECORD).values()}
    assert len(names["hr-bootstrap.stream.example.com"]) == 3
    assert names["hr-a1.stream.example.com"] == ["10.40.0.10"]
    document = inventory.hosts(outputs.parse(stack.exports), tmp_path)
    for host in document["all"]["children"]["headrace"]["hosts"].values():
        resolving = {name for name in names if host["headrace_advertised_address"] in names[name]}
        assert set(host["headrace_dns_names"]) == resolving


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"vpc_cidr": "10.0.0.0/24"}, "vpc_cidr 10.0.0.0/24 is a /24"),
        ({"nodes": {f"a{n}": {"zone": "a"} for n in range(8)}}, "zone a has 8 nodes"),
        ({"network": {"vpc_id": "mine", "subnets": {}}}, "should match pattern"),
        ({"data_volume": {"size_gib": 70_000}}, "65536"),
        ({"data_volume": {"size_gib": 20, "iops": 20_000}}, "needs at least 40 size_gib"),
        ({"network": {"vpc_id": "vpc-1", "subnets": {"a": "subnet-1"}}}, "missing zone b, c"),
        ({"data_volume": {"size_gib": 99}, "instance_store": True}, "mutually exclusive"),
    ],
)
def test_invalid_aws_settings_are_rejected_early(changes, message):
    with pytest.raises(ValueError, match=message):
        settings(**changes)


def test_user_data_installs_the_ssm_agent(stack):
    for instance in stack.of(INSTANCE).values():
        user_data = yaml.safe_load(instance.inputs["userData"])
        ((shell, option, command),) = user_data["runcmd"]
        assert (shell, option) == ("sh", "-c")
        assert "amazon-ssm-agent" in command
        assert subprocess.run(["sh", "-n", "-c", command], check=True).returncode == 0


def test_first_boot_needs_neither_a_free_group_name_nor_a_free_dpkg_lock() -> None:
    user_data = yaml.safe_load(cloud.user_data("ssh-ed25519 AAAA"))
    assert user_data["users"][0]["primary_group"] == "users"
    assert "DPkg::Lock::Timeout" in user_data["runcmd"][0][-1]


def test_key_comments_cannot_break_the_user_data():
    key = "ssh-ed25519 AAAA ann's: #1"
    assert yaml.safe_load(cloud.user_data(f"{key}\n"))["users"][0]["ssh_authorized_keys"] == [key]


def test_instances_boot_after_their_routes_rules_and_policy_exist(stack):
    for gateway in stack.of("aws:ec2/natGateway:NatGateway").values():
        assert "hr-internet" in gateway.dependencies
    routes = stack.of("aws:ec2/routeTableAssociation:RouteTableAssociation")
    for instance in stack.of(INSTANCE).values():
        assert instance.dependencies >= {*routes, "hr-https-out", "hr-ssm", "hr-broker-session"}


def test_endpoints_exist_in_new_regions(stack):
    assert list(stack.of("aws:ec2/vpcEndpoint:VpcEndpoint")) == [
        "hr-s3",
        "hr-ssm",
        "hr-ssmmessages",
    ]


@pytest.mark.parametrize("image", cloud.IMAGES)
def test_each_instance_gets_an_image_for_its_architecture(image):
    nodes = {"a1": {"zone": "a"}, "a2": {"zone": "a", "instance_type": "m7gd.large"}}
    instances = recording.run(settings(nodes, ami=None, image=image)).of(INSTANCE).values()
    assert ["arm64" in instance.inputs["ami"] for instance in instances] == [False, True]


def test_a_zone_without_the_instance_type_is_rejected():
    with pytest.raises(config.ConfigError, match=r"not offer m7i\.large in eu-central-1d"):
        recording.run(settings({"d1": {"zone": "d"}}))


def test_outputs_give_the_same_resources_as_literals():
    def program(wrap):
        arguments = settings(
            {"a1": {"zone": "a", "ami": wrap("ami-12345678")}},
            network={"vpc_id": wrap("vpc-1"), "subnets": {"a": wrap("subnet-1")}},
            dns={"zone_id": wrap("Z1"), "domain": wrap("example.com")},
            data_volume={"kms_key_id": wrap("key")},
            security_group_ids=[wrap("sg-1")],
            ssh_public_key=wrap("ssh-ed25519 AAAA"),
            tags={"owner": wrap("ann")},
        )
        return compose.machines(arguments, "test")

    literal = recording.run_program(lambda: program(str))
    deferred = recording.run_program(lambda: program(pulumi.Output.from_input))
    assert deferred.exports == literal.exports
    for resource in literal.resources:
        assert deferred.of(resource.type)[resource.name].inputs == resource.inputs


def test_allowed_networks_can_be_outputs() -> None:
    def program() -> dict[str, object]:
        cidr = recording.pulumi_aws.ec2.Vpc("mine", cidr_block="10.1.0.0/16").cidr_block
        networks = {"client_cidrs": ["10.2.0.0/16", cidr], "operator_cidrs": [cidr]}
        return compose.machines(settings({"a1": {"zone": "a"}}, **networks), "test")

    rules = recording.run_program(program).of(INGRESS)
    for name, cidr in {
        "hr-kafka-from-10-2-0-0-16": "10.2.0.0/16",
        "hr-kafka-from-network-0": "10.1.0.0/16",
        "hr-admin-from-network-0": "10.1.0.0/16",
    }.items():
        assert rules[name].inputs["cidrIpv4"] == cidr
        assert rules[name].inputs["description"].endswith(f" from {cidr}")


def test_documented_program_uses_only_the_callers_provider():
    def program():
        aws = recording.pulumi_aws
        provider = aws.Provider("mine", region="eu-west-1")
        options = pulumi.ResourceOptions(provider=provider)
        vpc = aws.ec2.Vpc("vpc", cidr_block="10.0.0.0/16", opts=options)
        scope = {
            "pulumi": pulumi, "Settings": config.Settings, "provider": provider, "vpc": vpc,
            "subnets": {"a": aws.ec2.Subnet("subnet", vpc_id=vpc.id, opts=options)},
            "key": aws.ec2.KeyPair("key", public_key="ssh-ed25519 AAAA", opts=options),
        }  # fmt: skip
        exec(example("collection.md", "from headrace_infra.cloud"), scope)  # noqa: S102
        return scope["hosts"].exports()

    stack = recording.run_program(program)
    (provider,) = {r.provider for r in stack.resources if r.type.startswith("aws:")}
    assert "::mine::" in provider
    assert stack.lookup_providers == {provider}


@pytest.fixture(scope="module")
def all_roles() -> recording.Recorded:
    nodes = {
        "a0": {"zone": "a", "role": "monitor"},
        "a1": {"zone": "a"},
        "w1": {"zone": "a", "role": "connect"},
    }
    listeners = [
        {"name": "apps", "port": 9094},
        {"name": "partners", "port": 9095, "client_cidrs": ["10.80.0.0/16"]},
    ]
    egress = [
        {"cidr": "10.70.0.0/16", "ports": [9096, 9096]},
        {"cidr": "10.70.0.0/16", "ports": [5432], "role": "connect"},
        {"cidr": "0.0.0.0/0", "ports": [443]},
    ]
    options = {"security": True, "open_ports": False, "listeners": listeners}
    return recording.run(settings(nodes, options, egress=egress, network=OWN_VPC))


def allowed(stack: recording.Recorded, type_: str, group: str, peer: str) -> list[int]:
    return sorted(
        rule["fromPort"]
        for rule in (resource.inputs for resource in stack.resources if resource.type == type_)
        if rule["securityGroupId"] == group
        and peer in (rule.get("cidrIpv4"), rule.get("referencedSecurityGroupId"))
    )


def test_each_role_reaches_only_its_ports(all_roles):
    monitor, broker, connect = (
        instance.inputs["vpcSecurityGroupIds"][0] for instance in all_roles.of(INSTANCE).values()
    )
    for source, destination, ports in (
        (monitor, broker, [9100, 9644]),
        (connect, broker, [8081, 9093]),
        (broker, connect, [8083]),
        (broker, monitor, []),
    ):
        assert allowed(all_roles, EGRESS, source, destination) == ports
        assert allowed(all_roles, INGRESS, destination, source) == ports


def test_egress_opens_each_port_once_for_its_role(all_roles):
    assert allowed(all_roles, EGRESS, "hr-brokers-id", "10.70.0.0/16") == [9096]
    assert allowed(all_roles, EGRESS, "hr-connect-workers-id", "10.70.0.0/16") == [5432]
    assert allowed(all_roles, EGRESS, "hr-brokers-id", "0.0.0.0/0") == [80, 443]


def test_listeners_are_open_to_their_own_clients(all_roles):
    assert allowed(all_roles, INGRESS, "hr-brokers-id", "10.50.0.0/16") == [8081, 8082, 9093, 9094]
    assert allowed(all_roles, INGRESS, "hr-brokers-id", "10.80.0.0/16") == [9095]


def test_inventory_has_the_roles_and_listeners(all_roles, tmp_path):
    assert list(all_roles.of(VOLUME)) == ["hr-a1-data"]
    groups = inventory.hosts(outputs.parse(all_roles.exports), tmp_path)["all"]["children"]
    assert {name: list(group["hosts"]) for name, group in groups.items()} == {
        **{name: ["hr-a1"] for name in ("headrace", "headrace_seeds", "rack_a")},
        "headrace_monitoring": ["hr-a0"],
        "headrace_connect": ["hr-w1"],
    }
    assert groups["headrace"]["vars"]["headrace_listeners"] == [
        {"name": "apps", "port": 9094},
        {"name": "partners", "port": 9095},
    ]


def test_existing_vpc_exports_its_own_cidr(all_roles):
    assert all_roles.exports["network"] == {"id": "vpc-1", "cidr": "172.20.0.0/16"}


def test_route_tables_have_no_inline_routes(stack):
    routes = [route.inputs for route in stack.of("aws:ec2/route:Route").values()]
    for name, table in stack.of("aws:ec2/routeTable:RouteTable").items():
        assert "routes" not in table.inputs
        own = [route for route in routes if route["routeTableId"] == f"{name}-id"]
        assert [route["destinationCidrBlock"] for route in own] == ["0.0.0.0/1", "128.0.0.0/1"]
        assert all(("natGatewayId" in route) == ("private" in name) for route in own)


def test_volume_attachments_are_guarded(stack):
    for name in stack.of("aws:ec2/volumeAttachment:VolumeAttachment"):
        guard = stack.of("headrace:infra:Guard")[name]
        assert guard.protect
        assert name in guard.dependencies


@pytest.mark.parametrize(("security", "warns"), [({}, True), ({"security": False}, False)])
def test_omitting_security_causes_a_warning(monkeypatch, security, warns):
    messages = []
    monkeypatch.setattr(pulumi.log, "warn", lambda message, *_: messages.append(message))
    recording.run(settings({"a1": {"zone": "a"}}, security, network=OWN_VPC))
    assert any("headrace:security" in message for message in messages) == warns
