"""The S3 bucket for backups and tiered storage, and the brokers' access to it."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import pulumi_aws as aws
from pulumi import ComponentResource, Input, Output, ResourceOptions

# A bucket name has at most 63 characters, which include the suffixes added here and by Pulumi.
_MAX_NAME_CHARS = 48
_VERSION_DAYS = 7
_READ = ["s3:GetObject"]
_WRITE = ["s3:PutObject", "s3:DeleteObject"]


@dataclass(frozen=True)
class BucketArgs:
    region: str
    tags: Mapping[str, Input[str]]


class Bucket(ComponentResource):
    """A private, encrypted, versioned bucket that accepts only TLS, and outlives the stack."""

    def __init__(self, name: str, args: BucketArgs, opts: ResourceOptions | None = None) -> None:
        super().__init__("headrace:infra:Bucket", name, {}, opts)
        name = f"{name[:_MAX_NAME_CHARS]}-backup"
        # Deleting the settings would leave the retained records unprotected.
        retained = ResourceOptions(parent=self, retain_on_delete=True)
        self.name = aws.s3.Bucket(name, tags=args.tags, opts=retained).id
        aws.s3.BucketServerSideEncryptionConfiguration(
            name,
            bucket=self.name,
            rules=[{"apply_server_side_encryption_by_default": {"sse_algorithm": "AES256"}}],
            opts=retained,
        )
        _keep_versions(name, self.name, retained)
        block = aws.s3.BucketPublicAccessBlock(
            name,
            bucket=self.name,
            block_public_acls=True,
            block_public_policy=True,
            ignore_public_acls=True,
            restrict_public_buckets=True,
            opts=retained,
        )
        arn = _arn(args.region, self.name)
        plaintext = {
            "Effect": "Deny",
            "Principal": "*",
            "Action": "s3:*",
            "Resource": [arn, Output.concat(arn, "/*")],
            "Condition": {"Bool": {"aws:SecureTransport": "false"}},
        }
        aws.s3.BucketPolicy(
            name,
            bucket=self.name,
            policy=_policy([plaintext]),
            # S3 can reject concurrent changes of these two.
            opts=retained.merge(ResourceOptions(depends_on=[block])),
        )
        self.register_outputs({"name": self.name})


def _keep_versions(name: str, bucket: Output[str], opts: ResourceOptions) -> None:
    """Keep deleted objects for a while. The brokers have no permission to delete versions."""
    versioning = aws.s3.BucketVersioning(
        name, bucket=bucket, versioning_configuration={"status": "Enabled"}, opts=opts
    )
    aws.s3.BucketLifecycleConfiguration(
        name,
        bucket=bucket,
        rules=[
            {
                "id": "expire-old-versions",
                "status": "Enabled",
                "filter": {"prefix": ""},
                "noncurrent_version_expiration": {"noncurrent_days": _VERSION_DAYS},
                # Delete markers slow down listings.
                "expiration": {"expired_object_delete_marker": True},
            }
        ],
        opts=opts.merge(ResourceOptions(depends_on=[versioning])),
    )


def access_policy(region: str, url: Input[str] | None, source: str | None) -> Output[str] | None:
    """Return an IAM policy that allows the use of `url`, and only reads from `source`."""
    grants = [(url, _READ + _WRITE), (source, _READ)]
    statements: list[dict[str, Any]] = []
    for location, actions in grants:
        if location is None:
            continue
        text = Output.from_input(location)
        arn = _arn(region, text.apply(lambda text: urlsplit(text).netloc))
        objects = Output.concat(arn, text.apply(lambda text: urlsplit(text).path.rstrip("/")), "/*")
        statements += [
            {"Effect": "Allow", "Action": actions, "Resource": objects},
            # Not limited to the prefix: without this right, S3 reports a missing object as denied.
            {"Effect": "Allow", "Action": ["s3:ListBucket"], "Resource": arn},
        ]
    return _policy(statements) if statements else None


def _arn(region: str, bucket: Input[str]) -> Output[str]:
    partition = "aws-us-gov" if region.startswith("us-gov-") else "aws"
    return Output.concat(f"arn:{partition}:s3:::", bucket)


def _policy(statements: list[dict[str, Any]]) -> Output[str]:
    return Output.from_input({"Version": "2012-10-17", "Statement": statements}).apply(json.dumps)
