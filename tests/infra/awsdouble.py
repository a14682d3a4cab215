"""Test double for Pulumi's AWS provider plugin, which no package registry distributes.

The real engine starts it, and it calls a moto server. It supports only this project's resources,
takes its replacement rules from the provider's documentation, and refreshes only instances,
volumes, route tables and security group rules. Placement groups exist only in state, because moto
lacks them.
"""

# ruff: noqa: N802 - gRPC names the methods

from __future__ import annotations

import importlib.metadata
import sys
import threading
import uuid
from concurrent import futures
from dataclasses import dataclass
from typing import TYPE_CHECKING

import boto3
import grpc
from botocore.exceptions import ClientError
from google.protobuf import empty_pb2, json_format, struct_pb2
from pulumi.runtime._grpc_settings import _GRPC_CHANNEL_OPTIONS
from pulumi.runtime.proto import plugin_pb2, provider_pb2, provider_pb2_grpc

if TYPE_CHECKING:
    from collections.abc import Callable

EC2, IAM, ROUTE53, S3 = map(boto3.client, ("ec2", "iam", "route53", "s3"))


@dataclass(frozen=True)
class Handlers:
    """Operations on a resource type. Changing an input not in `in_place` forces replacement."""

    create: Callable[[str, dict], tuple[str, dict]]
    delete: Callable[[str, dict], object]
    in_place: tuple[str, ...] = ("tags",)
    update: Callable[[str, dict, dict], object] = lambda _id, _old, _new: None
    # Returns the live values, keyed like the inputs, or None if the resource is gone.
    read: Callable[[str, dict], dict | None] = lambda _id, _state: {}


def unique(name: str) -> str:
    return f"{name}-{uuid.uuid4().hex[:7]}"


def internet_gateway(_name: str, inputs: dict) -> tuple[str, dict]:
    gateway_id = EC2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    EC2.attach_internet_gateway(InternetGatewayId=gateway_id, VpcId=inputs["vpcId"])
    return gateway_id, {}


def drop_internet_gateway(id_: str, state: dict) -> None:
    EC2.detach_internet_gateway(InternetGatewayId=id_, VpcId=state["vpcId"])
    EC2.delete_internet_gateway(InternetGatewayId=id_)


def subnet(_name: str, inputs: dict) -> tuple[str, dict]:
    created = EC2.create_subnet(
        VpcId=inputs["vpcId"],
        AvailabilityZone=inputs["availabilityZone"],
        CidrBlock=inputs["cidrBlock"],
    )
    return created["Subnet"]["SubnetId"], {}


def add_route(table_id: str, cidr: str, inputs: dict) -> tuple[str, dict]:
    targets = {"GatewayId": inputs.get("gatewayId"), "NatGatewayId": inputs.get("natGatewayId")}
    EC2.create_route(
        RouteTableId=table_id,
        DestinationCidrBlock=cidr,
        **{key: value for key, value in targets.items() if value},
    )
    return f"{table_id}_{cidr}", {}


def route_table(_name: str, inputs: dict) -> tuple[str, dict]:
    table_id = EC2.create_route_table(VpcId=inputs["vpcId"])["RouteTable"]["RouteTableId"]
    for route in inputs.get("routes", []):
        add_route(table_id, route["cidrBlock"], route)
    return table_id, {}


def undeclared_routes(id_: str, inputs: dict) -> list[str]:
    """Inline routes are exclusive. Without that input, the provider ignores all routes."""
    if "routes" not in inputs:
        return []
    (table,) = EC2.describe_route_tables(RouteTableIds=[id_])["RouteTables"]
    live = {r.get("DestinationCidrBlock") for r in table["Routes"] if r.get("GatewayId") != "local"}
    return sorted(live - {None, *(route["cidrBlock"] for route in inputs["routes"])})


def read_route_table(id_: str, state: dict) -> dict:
    added = [{"cidrBlock": cidr} for cidr in undeclared_routes(id_, state)]
    return {"routes": state["routes"] + added} if added else {}


def change_route_table(id_: str, _old: dict, new: dict) -> None:
    for cidr in undeclared_routes(id_, new):
        EC2.delete_route(RouteTableId=id_, DestinationCidrBlock=cidr)


def endpoint(_name: str, inputs: dict) -> tuple[str, dict]:
    lists = {
        "RouteTableIds": inputs.get("routeTableIds"),
        "SubnetIds": inputs.get("subnetIds"),
        "SecurityGroupIds": inputs.get("securityGroupIds"),
    }
    created = EC2.create_vpc_endpoint(
        VpcId=inputs["vpcId"],
        ServiceName=inputs["serviceName"],
        VpcEndpointType=inputs["vpcEndpointType"],
        **{key: value for key, value in lists.items() if value},
    )
    return created["VpcEndpoint"]["VpcEndpointId"], {}


def rule(direction: str) -> Handlers:
    def permission(inputs: dict) -> list[dict]:
        ports = {
            "IpProtocol": inputs["ipProtocol"],
            "FromPort": inputs["fromPort"],
            "ToPort": inputs["toPort"],
        }
        if "cidrIpv4" in inputs:
            return [{**ports, "IpRanges": [{"CidrIp": inputs["cidrIpv4"]}]}]
        return [{**ports, "UserIdGroupPairs": [{"GroupId": inputs["referencedSecurityGroupId"]}]}]

    def create(_name: str, inputs: dict) -> tuple[str, dict]:
        authorize = getattr(EC2, f"authorize_security_group_{direction}")
        response = authorize(GroupId=inputs["securityGroupId"], IpPermissions=permission(inputs))
        return response["SecurityGroupRules"][0]["SecurityGroupRuleId"], {}

    def read(id_: str, state: dict) -> dict | None:
        filters = [{"Name": "group-id", "Values": [state["securityGroupId"]]}]
        rules = EC2.describe_security_group_rules(Filters=filters)["SecurityGroupRules"]
        return {} if id_ in {entry["SecurityGroupRuleId"] for entry in rules} else None

    def delete(_id: str, state: dict) -> None:
        revoke = getattr(EC2, f"revoke_security_group_{direction}")
        revoke(GroupId=state["securityGroupId"], IpPermissions=permission(state))

    return Handlers(create, delete, ("tags", "description"), read=read)


def role(name: str, inputs: dict) -> tuple[str, dict]:
    physical_name = unique(name)
    IAM.create_role(RoleName=physical_name, AssumeRolePolicyDocument=inputs["assumeRolePolicy"])
    return physical_name, {"name": physical_name}


def role_policy(name: str, inputs: dict) -> tuple[str, dict]:
    physical_name = unique(name)
    IAM.put_role_policy(
        RoleName=inputs["role"], PolicyName=physical_name, PolicyDocument=inputs["policy"]
    )
    return physical_name, {"name": physical_name}


def profile(name: str, inputs: dict) -> tuple[str, dict]:
    physical_name = unique(name)
    IAM.create_instance_profile(InstanceProfileName=physical_name)
    IAM.add_role_to_instance_profile(InstanceProfileName=physical_name, RoleName=inputs["role"])
    return physical_name, {"name": physical_name}


def drop_profile(id_: str, state: dict) -> None:
    IAM.remove_role_from_instance_profile(InstanceProfileName=id_, RoleName=state["role"])
    IAM.delete_instance_profile(InstanceProfileName=id_)


def volume(_name: str, inputs: dict) -> tuple[str, dict]:
    created = EC2.create_volume(
        AvailabilityZone=inputs["availabilityZone"],
        VolumeType=inputs["type"],
        Size=inputs["size"],
        Iops=inputs["iops"],
        Throughput=inputs["throughput"],
        Encrypted=inputs["encrypted"],
    )
    return created["VolumeId"], {}


def read_volume(id_: str, _state: dict) -> dict | None:
    try:
        (live,) = EC2.describe_volumes(VolumeIds=[id_])["Volumes"]
    except ClientError:
        return None
    return {"size": live["Size"]}


def attachment(name: str, inputs: dict) -> tuple[str, dict]:
    EC2.attach_volume(
        Device=inputs["deviceName"], InstanceId=inputs["instanceId"], VolumeId=inputs["volumeId"]
    )
    return unique(name), {}


def drop_attachment(_id: str, state: dict) -> None:
    if state.get("stopInstanceBeforeDetaching"):
        EC2.stop_instances(InstanceIds=[state["instanceId"]])
    EC2.detach_volume(VolumeId=state["volumeId"], InstanceId=state["instanceId"])


def interface(_name: str, inputs: dict) -> tuple[str, dict]:
    created = EC2.create_network_interface(
        SubnetId=inputs["subnetId"], Groups=inputs["securityGroups"]
    )["NetworkInterface"]
    return created["NetworkInterfaceId"], {"privateIp": created["PrivateIpAddress"]}


def instance(_name: str, inputs: dict) -> tuple[str, dict]:
    if "subnetId" not in inputs:
        (first,) = inputs.get("networkInterfaces") or [inputs["primaryNetworkInterface"]]
        network = {
            "NetworkInterfaces": [
                {"NetworkInterfaceId": first["networkInterfaceId"], "DeviceIndex": 0}
            ]
        }
    else:
        network = {
            "SubnetId": inputs["subnetId"],
            "SecurityGroupIds": inputs["vpcSecurityGroupIds"],
        }
    created = EC2.run_instances(
        ImageId=inputs["ami"],
        InstanceType=inputs["instanceType"],
        Placement={"AvailabilityZone": inputs["availabilityZone"]},
        DisableApiTermination=inputs["disableApiTermination"],
        UserData=inputs["userData"],
        MinCount=1,
        MaxCount=1,
        **network,
    )["Instances"][0]
    return created["InstanceId"], {"privateIp": created["PrivateIpAddress"]}


def read_instance(id_: str, _state: dict) -> dict | None:
    live = EC2.describe_instances(InstanceIds=[id_])["Reservations"][0]["Instances"][0]
    if live["State"]["Name"] == "terminated":
        return None
    return {"instanceType": live["InstanceType"]}


def change_instance(id_: str, old: dict, new: dict) -> None:
    for key in old["tags"].keys() - new["tags"].keys():
        EC2.delete_tags(Resources=[id_], Tags=[{"Key": key}])
    protected = {"Value": new["disableApiTermination"]}
    EC2.modify_instance_attribute(InstanceId=id_, DisableApiTermination=protected)
    if old["instanceType"] != new["instanceType"]:
        EC2.stop_instances(InstanceIds=[id_])
        instance_type = {"Value": new["instanceType"]}
        EC2.modify_instance_attribute(InstanceId=id_, InstanceType=instance_type)
        EC2.start_instances(InstanceIds=[id_])


def drop_instance(id_: str, state: dict) -> None:
    if state.get("forceDestroy"):
        EC2.modify_instance_attribute(InstanceId=id_, DisableApiTermination={"Value": False})
    EC2.terminate_instances(InstanceIds=[id_])


def record(action: str, inputs: dict) -> tuple[str, dict]:
    record_set = {
        "Name": inputs["name"],
        "Type": inputs["type"],
        "TTL": inputs["ttl"],
        "ResourceRecords": [{"Value": value} for value in inputs["records"]],
    }
    ROUTE53.change_resource_record_sets(
        HostedZoneId=inputs["zoneId"],
        ChangeBatch={"Changes": [{"Action": action, "ResourceRecordSet": record_set}]},
    )
    return inputs["name"], {}


def bucket(name: str, _inputs: dict) -> tuple[str, dict]:
    physical_name, location = unique(name), {"LocationConstraint": S3.meta.region_name}
    S3.create_bucket(Bucket=physical_name, CreateBucketConfiguration=location)
    return physical_name, {"bucket": physical_name}


def bucket_setting(kind: str, arguments: Callable[[dict], dict]) -> Handlers:
    def create(_name: str, inputs: dict) -> tuple[str, dict]:
        getattr(S3, f"put_{kind}")(Bucket=inputs["bucket"], **arguments(inputs))
        return inputs["bucket"], {}

    return Handlers(create, lambda id_, _: getattr(S3, f"delete_{kind}")(Bucket=id_))


def public_access_block(inputs: dict) -> dict:
    flags = {key[0].upper() + key[1:]: value for key, value in inputs.items() if key != "bucket"}
    return {"PublicAccessBlockConfiguration": flags}


def versioning(inputs):
    return {"VersioningConfiguration": {"Status": inputs["versioningConfiguration"]["status"]}}


def lifecycle(inputs):
    (rule,) = inputs["rules"]
    days = int(rule["noncurrentVersionExpiration"]["noncurrentDays"])
    expires_markers = rule["expiration"]["expiredObjectDeleteMarker"]
    converted = {
        "ID": rule["id"],
        "Status": rule["status"],
        "Filter": {"Prefix": rule["filter"]["prefix"]},
        "NoncurrentVersionExpiration": {"NoncurrentDays": days},
        "Expiration": {"ExpiredObjectDeleteMarker": expires_markers},
    }
    return {"LifecycleConfiguration": {"Rules": [converted]}}


def encryption(inputs: dict) -> dict:
    algorithm = inputs["rules"][0]["applyServerSideEncryptionByDefault"]["sseAlgorithm"]
    rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm}}]
    return {"ServerSideEncryptionConfiguration": {"Rules": rules}}


def ec2_filters(args: dict) -> list[dict]:
    return [{"Name": entry["name"], "Values": entry["values"]} for entry in args["filters"]]


def get_ami(args: dict) -> dict:
    """Ignore the owner, because the tests register the images in their own account."""
    images = EC2.describe_images(Filters=ec2_filters(args))["Images"]
    return {"id": max(images, key=lambda image: image["Name"])["ImageId"]}


def get_instances(args: dict) -> dict:
    filters = [{"Name": f"tag:{k}", "Values": [v]} for k, v in args["instanceTags"].items()]
    filters.append({"Name": "instance-state-name", "Values": args["instanceStateNames"]})
    reservations = EC2.describe_instances(Filters=filters)["Reservations"]
    return {"ids": [i["InstanceId"] for group in reservations for i in group["Instances"]]}


def get_instance_type(args: dict) -> dict:
    (details,) = EC2.describe_instance_types(InstanceTypes=[args["instanceType"]])["InstanceTypes"]
    ebs = details["EbsInfo"]["EbsOptimizedInfo"]
    return {
        "instanceStorageSupported": details["InstanceStorageSupported"],
        "supportedArchitectures": details["ProcessorInfo"]["SupportedArchitectures"],
        "ebsPerformanceBaselineThroughput": ebs["BaselineThroughputInMBps"],
        "ebsPerformanceBaselineIops": ebs["BaselineIops"],
    }


def get_offerings(args: dict) -> dict:
    offerings = EC2.describe_instance_type_offerings(
        LocationType=args["locationType"], Filters=ec2_filters(args)
    )["InstanceTypeOfferings"]
    return {"locations": [offering["Location"] for offering in offerings]}


def get_vpc(args: dict) -> dict:
    return {"cidrBlock": EC2.describe_vpcs(VpcIds=[args["id"]])["Vpcs"][0]["CidrBlock"]}


LOOKUPS = {
    "getVpc": get_vpc,
    "getAmi": get_ami,
    "getInstances": get_instances,
    "getInstanceType": get_instance_type,
    "getInstanceTypeOfferings": get_offerings,
}
HANDLERS = {
    "aws:route53/record:Record": Handlers(
        lambda _, inputs: record("CREATE", inputs),
        lambda _, state: record("DELETE", state),
        ("records",),
        lambda _, __, new: record("UPSERT", new),
    ),
    "aws:ec2/vpc:Vpc": Handlers(
        lambda _, inputs: (EC2.create_vpc(CidrBlock=inputs["cidrBlock"])["Vpc"]["VpcId"], {}),
        lambda id_, _: EC2.delete_vpc(VpcId=id_),
    ),
    "aws:ec2/internetGateway:InternetGateway": Handlers(internet_gateway, drop_internet_gateway),
    "aws:ec2/subnet:Subnet": Handlers(subnet, lambda id_, _: EC2.delete_subnet(SubnetId=id_)),
    "aws:ec2/routeTable:RouteTable": Handlers(
        route_table,
        lambda id_, _: EC2.delete_route_table(RouteTableId=id_),
        ("tags", "routes"),
        change_route_table,
        read_route_table,
    ),
    "aws:ec2/route:Route": Handlers(
        lambda _, inputs: add_route(inputs["routeTableId"], inputs["destinationCidrBlock"], inputs),
        lambda _, state: EC2.delete_route(
            RouteTableId=state["routeTableId"], DestinationCidrBlock=state["destinationCidrBlock"]
        ),
    ),
    "aws:ec2/routeTableAssociation:RouteTableAssociation": Handlers(
        lambda _, inputs: (
            EC2.associate_route_table(
                SubnetId=inputs["subnetId"], RouteTableId=inputs["routeTableId"]
            )["AssociationId"],
            {},
        ),
        lambda id_, _: EC2.disassociate_route_table(AssociationId=id_),
    ),
    "aws:ec2/eip:Eip": Handlers(
        lambda _, __: (EC2.allocate_address(Domain="vpc")["AllocationId"], {}),
        lambda id_, _: EC2.release_address(AllocationId=id_),
    ),
    "aws:ec2/natGateway:NatGateway": Handlers(
        lambda _, inputs: (
            EC2.create_nat_gateway(
                AllocationId=inputs["allocationId"], SubnetId=inputs["subnetId"]
            )["NatGateway"]["NatGatewayId"],
            {},
        ),
        lambda id_, _: EC2.delete_nat_gateway(NatGatewayId=id_),
    ),
    "aws:ec2/vpcEndpoint:VpcEndpoint": Handlers(
        endpoint,
        lambda id_, _: EC2.delete_vpc_endpoints(VpcEndpointIds=[id_]),
        ("tags", "routeTableIds", "subnetIds"),
    ),
    "aws:ec2/securityGroup:SecurityGroup": Handlers(
        lambda name, inputs: (
            EC2.create_security_group(
                GroupName=unique(name), Description=inputs["description"], VpcId=inputs["vpcId"]
            )["GroupId"],
            {},
        ),
        lambda id_, _: EC2.delete_security_group(GroupId=id_),
    ),
    "aws:vpc/securityGroupIngressRule:SecurityGroupIngressRule": rule("ingress"),
    "aws:vpc/securityGroupEgressRule:SecurityGroupEgressRule": rule("egress"),
    "aws:iam/role:Role": Handlers(role, lambda id_, _: IAM.delete_role(RoleName=id_)),
    "aws:iam/rolePolicy:RolePolicy": Handlers(
        role_policy,
        lambda id_, state: IAM.delete_role_policy(RoleName=state["role"], PolicyName=id_),
        ("policy",),
    ),
    "aws:iam/instanceProfile:InstanceProfile": Handlers(profile, drop_profile),
    "aws:s3/bucket:Bucket": Handlers(bucket, lambda id_, _: S3.delete_bucket(Bucket=id_)),
    "aws:s3/bucketPolicy:BucketPolicy": bucket_setting(
        "bucket_policy", lambda inputs: {"Policy": inputs["policy"]}
    ),
    "aws:s3/bucketPublicAccessBlock:BucketPublicAccessBlock": bucket_setting(
        "public_access_block", public_access_block
    ),
    "aws:s3/bucketServerSideEncryptionConfiguration:BucketServerSideEncryptionConfiguration":
        bucket_setting("bucket_encryption", encryption),
    "aws:s3/bucketVersioning:BucketVersioning": bucket_setting("bucket_versioning", versioning),
    "aws:s3/bucketLifecycleConfiguration:BucketLifecycleConfiguration":
        bucket_setting("bucket_lifecycle_configuration", lifecycle),
    "aws:ebs/volume:Volume": Handlers(
        volume,
        lambda id_, _: EC2.delete_volume(VolumeId=id_),
        ("tags", "size", "iops", "throughput", "type"),
        lambda id_, _, new: EC2.modify_volume(VolumeId=id_, Size=new["size"]),
        read_volume,
    ),
    "aws:ec2/volumeAttachment:VolumeAttachment": Handlers(
        attachment, drop_attachment, ("stopInstanceBeforeDetaching",)
    ),
    "aws:ec2/placementGroup:PlacementGroup": Handlers(
        lambda name, _: (unique(name), {}), lambda _, __: None
    ),
    "aws:ec2/networkInterface:NetworkInterface": Handlers(
        interface, lambda id_, _: EC2.delete_network_interface(NetworkInterfaceId=id_)
    ),
    "aws:ec2/instance:Instance": Handlers(
        instance,
        drop_instance,
        (
            "tags", "instanceType", "disableApiTermination", "forceDestroy", "userData",
            "vpcSecurityGroupIds", "monitoring", "metadataOptions", "iamInstanceProfile",
            "userDataReplaceOnChange",
        ),
        change_instance,
        read_instance,
    ),
}  # fmt: skip


def restore_integers(value: object) -> object:
    """Convert protobuf's whole-number floats to the integers that AWS expects."""
    if isinstance(value, dict):
        return {key: restore_integers(part) for key, part in value.items()}
    if isinstance(value, list):
        return [restore_integers(part) for part in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value


def unpack(message: struct_pb2.Struct) -> dict:
    fields = restore_integers(json_format.MessageToDict(message))
    return {key: value for key, value in fields.items() if not key.startswith("__")}


def pack(values: dict) -> struct_pb2.Struct:
    message = struct_pb2.Struct()
    message.update(values)
    return message


def type_and_name(urn: str) -> tuple[str, str]:
    _, _, types, name = urn.split("::", 3)
    return types.split("$")[-1], name


class Provider(provider_pb2_grpc.ResourceProviderServicer):
    """Implementation of pulumi/proto/provider.proto."""

    def CheckConfig(self, request, _context):
        return provider_pb2.CheckResponse(inputs=request.news)

    def DiffConfig(self, _request, _context):
        return provider_pb2.DiffResponse()

    def Configure(self, _request, _context):
        return provider_pb2.ConfigureResponse(supportsPreview=True)

    def GetPluginInfo(self, _request, _context):
        return plugin_pb2.PluginInfo(version=importlib.metadata.version("pulumi-aws"))

    def Cancel(self, _request, _context):
        return empty_pb2.Empty()

    def Attach(self, _request, _context):
        return empty_pb2.Empty()

    def Invoke(self, request, _context):
        result = LOOKUPS[request.tok.split(":")[-1]](unpack(request.args))
        return provider_pb2.InvokeResponse(**{"return": pack(result)})

    def Check(self, request, _context):
        return provider_pb2.CheckResponse(inputs=request.news)

    def Diff(self, request, _context):
        handlers = HANDLERS[type_and_name(request.urn)[0]]
        old, new = unpack(request.old_inputs), unpack(request.news)
        if "routes" not in new:
            old.pop("routes", None)
        changed = sorted(key for key in old.keys() | new.keys() if old.get(key) != new.get(key))
        replaces = [key for key in changed if key not in handlers.in_place]
        if "userData" in changed and new.get("userDataReplaceOnChange"):
            replaces.append("userData")
        changes = (
            provider_pb2.DiffResponse.DIFF_SOME if changed else provider_pb2.DiffResponse.DIFF_NONE
        )
        return provider_pb2.DiffResponse(changes=changes, diffs=changed, replaces=replaces)

    def Create(self, request, _context):
        type_, name = type_and_name(request.urn)
        inputs = unpack(request.properties)
        if request.preview:
            return provider_pb2.CreateResponse(properties=pack(inputs))
        id_, added = HANDLERS[type_].create(name, inputs)
        self._tag(id_, inputs)
        return provider_pb2.CreateResponse(id=id_, properties=pack({**inputs, **added}))

    def Read(self, request, _context):
        state, inputs = unpack(request.properties), unpack(request.inputs)
        live = HANDLERS[type_and_name(request.urn)[0]].read(request.id, state)
        if live is None:
            return provider_pb2.ReadResponse()
        return provider_pb2.ReadResponse(
            id=request.id, properties=pack({**state, **live}), inputs=pack({**inputs, **live})
        )

    def Update(self, request, _context):
        old, new = unpack(request.olds), unpack(request.news)
        if not request.preview:
            HANDLERS[type_and_name(request.urn)[0]].update(request.id, old, new)
            self._tag(request.id, new)
        return provider_pb2.UpdateResponse(properties=pack({**old, **new}))

    def Delete(self, request, _context):
        HANDLERS[type_and_name(request.urn)[0]].delete(request.id, unpack(request.properties))
        return empty_pb2.Empty()

    def _tag(self, id_: str, inputs: dict) -> None:
        in_ec2 = id_.startswith(("vpc-", "subnet-", "i-", "vol-", "sg-"))
        if in_ec2 and inputs.get("tags"):
            tags = [{"Key": key, "Value": value} for key, value in inputs["tags"].items()]
            EC2.create_tags(Resources=[id_], Tags=tags)


def main() -> None:
    server = grpc.server(futures.ThreadPoolExecutor(), options=_GRPC_CHANNEL_OPTIONS)
    provider_pb2_grpc.add_ResourceProviderServicer_to_server(Provider(), server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    sys.stdout.write(f"{port}\n")
    sys.stdout.flush()
    threading.Event().wait()


if __name__ == "__main__":
    main()
