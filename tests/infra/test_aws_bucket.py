"""The AWS stack's bucket and the access to it, checked against Pulumi mocks."""

from __future__ import annotations

import json

import pytest
import recording

from headrace_infra import config, inventory, outputs

NODES = {"a1": {"zone": "a"}, "w1": {"zone": "a", "role": "connect"}}
INSTANCE = "aws:ec2/instance:Instance"
POLICY = "aws:iam/rolePolicy:RolePolicy"
WRITE = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"]


def settings(**aws: object) -> config.Settings:
    aws = {"ami": "ami-12345678", "ssh_public_key": "ssh-ed25519 AAAA", **aws}
    return config.Settings(target="aws", region="eu-central-1", nodes=NODES, aws=aws)


def grants(stack: recording.Recorded) -> dict[str, list[str]]:
    policy = stack.of(POLICY)["hr-broker-bucket"].inputs
    assert policy["role"] == "hr-broker-id"
    statements = json.loads(policy["policy"])["Statement"]
    return {s["Resource"].removeprefix("arn:aws:s3:::"): s["Action"] for s in statements}


def s3_resources(stack: recording.Recorded) -> dict[str, recording.Resource]:
    return {r.type.split(":")[-1]: r for r in stack.resources if r.type.startswith("aws:s3/")}


@pytest.fixture(scope="module")
def stack() -> recording.Recorded:
    return recording.run(settings(bucket={"create": True}))


def test_the_bucket_is_private_encrypted_and_retained(stack):
    resources = s3_resources(stack)
    assert all(resource.retain_on_delete for resource in resources.values())
    assert "forceDestroy" not in resources["Bucket"].inputs
    assert list(resources["BucketPublicAccessBlock"].inputs.values()).count(True) == 4
    assert "AES256" in str(resources["BucketServerSideEncryptionConfiguration"].inputs)
    (statement,) = json.loads(resources["BucketPolicy"].inputs["policy"])["Statement"]
    assert statement["Effect"] == "Deny"
    assert statement["Condition"] == {"Bool": {"aws:SecureTransport": "false"}}
    assert statement["Resource"] == ["arn:aws:s3:::hr-backup-id", "arn:aws:s3:::hr-backup-id/*"]


def test_the_bucket_keeps_old_versions_and_expires_only_those(stack):
    resources = s3_resources(stack)
    assert resources["BucketVersioning"].inputs["versioningConfiguration"] == {"status": "Enabled"}
    (rule,) = resources["BucketLifecycleConfiguration"].inputs["rules"]
    assert rule["noncurrentVersionExpiration"] == {"noncurrentDays": 7}
    assert rule["expiration"] == {"expiredObjectDeleteMarker": True}


def test_only_brokers_can_use_the_bucket(stack):
    assert grants(stack) == {"hr-backup-id/hr/*": WRITE, "hr-backup-id": ["s3:ListBucket"]}
    policies = {
        name: instance.dependencies & stack.of(POLICY).keys()
        for name, instance in stack.of(INSTANCE).items()
    }
    assert policies == {
        "hr-a1": {"hr-broker-session", "hr-broker-bucket"},
        "hr-w1": {"hr-service-host-session"},
    }


def test_the_url_reaches_the_inventory(stack, tmp_path):
    groups = inventory.hosts(outputs.parse(stack.exports), tmp_path)["all"]["children"]
    url = groups["headrace"]["vars"]["headrace_storage_url"]
    assert url == "s3://hr-backup-id/hr?region=eu-central-1"


def test_a_stack_has_no_bucket_by_default():
    stack = recording.run(settings())
    assert s3_resources(stack) == {}
    assert list(stack.of(POLICY)) == ["hr-broker-session"]
    assert "storage_url" not in stack.exports


def test_existing_buckets_are_used_and_the_source_of_a_restore_is_read_only():
    bucket = {"name": "acme", "prefix": "kafka/prod", "region": "eu-west-1"}
    stack = recording.run(settings(bucket=bucket, restore_from="s3://old/hr/?region=us-east-1"))
    assert s3_resources(stack) == {}
    assert stack.exports["storage_url"] == "s3://acme/kafka/prod?region=eu-west-1"
    assert grants(stack) == {
        "acme/kafka/prod/*": WRITE,
        "acme": ["s3:ListBucket"],
        "old/hr/*": ["s3:GetObject"],
        "old": ["s3:ListBucket"],
    }


@pytest.mark.parametrize(
    ("aws", "message"),
    [
        ({"bucket": {}}, "either create"),
        ({"bucket": {"create": True, "name": "acme"}}, "either create"),
        ({"bucket": {"create": True, "region": "eu-west-1"}}, "only to an existing bucket"),
        ({"bucket": {"name": "acme", "prefix": "*"}}, "should match pattern"),
        ({"bucket": {"name": "s3://acme"}}, "should match pattern"),
        ({"restore_from": "s3://*"}, "should match pattern"),
    ],
)
def test_invalid_bucket_settings_are_rejected(aws, message):
    with pytest.raises(ValueError, match=message):
        settings(**aws)
