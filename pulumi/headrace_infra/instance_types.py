"""Check instance types against what AWS offers, before any resource is created."""

import pulumi
import pulumi_aws as aws

from headrace_infra.config import AwsSettings, ConfigError, DataVolume

_MIB_PER_MB = 10**6 / 2**20


def check(
    name: str,
    zones: set[str],
    settings: AwsSettings,
    parent: pulumi.Resource,
    *,
    has_data: bool = True,
) -> str:
    """Return the type's Debian architecture. Raises ConfigError if the type cannot be used.

    The lookups return nothing during a preview in which the provider is not configured yet.
    Without `has_data`, the type does not have to suit the data disk.
    """
    options = pulumi.InvokeOptions(parent=parent)
    offered = aws.ec2.get_instance_type_offerings(
        location_type="availability-zone",
        filters=[aws.ec2.GetInstanceTypeOfferingsFilterArgs(name="instance-type", values=[name])],
        opts=options,
    ).locations
    if offered is not None and (missing := sorted(zones - set(offered))):
        raise ConfigError(
            f"headrace:aws.instance_type: AWS does not offer {name} in {', '.join(missing)}; "
            "choose another type"
            + (f", or zones from {', '.join(sorted(offered))}" if offered else "")
        )
    details = aws.ec2.get_instance_type(instance_type=name, opts=options)
    if has_data and not settings.instance_store:
        _warn_about_unusable_capacity(name, details, settings.data_volume, parent)
    elif has_data and details.instance_storage_supported is False:
        raise ConfigError(
            f"headrace:aws.instance_store: {name} has no instance store; choose a type "
            "such as i4i.xlarge or m7gd.large"
        )
    return "arm64" if "arm64" in (details.supported_architectures or []) else "amd64"


def _warn_about_unusable_capacity(
    name: str, details: aws.ec2.GetInstanceTypeResult, volume: DataVolume, parent: pulumi.Resource
) -> None:
    """Small instances burst above their EBS baseline, so a short load test hides the limit."""
    throughput_mib = (details.ebs_performance_baseline_throughput or 0) * _MIB_PER_MB
    for key, provisioned, sustained in (
        ("throughput_mib", volume.throughput_mib, throughput_mib),
        ("iops", volume.iops, details.ebs_performance_baseline_iops),
    ):
        if sustained and provisioned > sustained:
            pulumi.log.warn(
                f"headrace:aws.data_volume.{key} is {provisioned}, but {name} sustains only "
                f"{int(sustained)}; choose a larger instance_type to use the volume fully",
                parent,
            )
