"""Offline checks with OpenTofu and the Terraform AWS provider, which Pulumi's provider wraps.

Validation covers argument names, types, allowed values and conflicts. It calls no AWS API.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import recording
import yaml

from headrace_infra import config, paths

from support.inputs.manual import example

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

NODES = {
    "a1": {"zone": "a"},
    "m1": {"zone": "a", "role": "monitor"},
    "w1": {"zone": "a", "role": "connect"},
}
VARIANTS = {
    "new_vpc": {
        "keep_addresses": True,
        "client_cidrs": ["10.50.0.0/16"],
        "operator_cidrs": ["10.60.0.0/24"],
        "egress": [{"cidr": "10.70.0.0/16", "ports": [9096]}],
        "dns": {"zone_id": "Z1", "domain": "example.com"},
        "data_volume": {"kms_key_id": "arn:aws:kms:eu-central-1:123456789012:key/1"},
        "bucket": {"create": True},
    },
    "own_vpc": {
        "network": {"vpc_id": "vpc-1", "subnets": {"a": "subnet-1"}},
        "instance_store": True,
        "instance_type": "i4i.xlarge",
        "bucket": {"name": "backups"},
        "restore_from": "s3://old/hr?region=eu-west-1",
    },
}


@pytest.fixture(scope="module")
def prefix() -> Path:
    command = [paths.CHECKOUT / "tools/conda", "opentofu"]
    return Path(subprocess.check_output(command, text=True).strip())


def snake_case(name: str) -> str:
    return re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower()


def translate(value: object) -> object:
    """Convert Pulumi inputs to Terraform's JSON syntax."""
    if isinstance(value, dict):
        return {snake_case(k): v if k == "tags" else translate(v) for k, v in value.items()}
    return [translate(item) for item in value] if isinstance(value, list) else value


@pytest.fixture(scope="module")
def resources() -> dict[str, dict]:
    """Return the arguments of the program's resources by Terraform type and name."""
    translated: dict[str, dict] = {}
    for variant, aws in VARIANTS.items():
        settings = config.Settings(
            target="aws",
            region="eu-central-1",
            nodes=NODES,
            security=True,
            listeners=[{"name": "partners", "port": 9094}],
            aws={"ssh_public_key": "ssh-ed25519 AAAA", "ami": "ami-12345678", **aws},
        )
        for resource in recording.run(settings).resources:
            if resource.type.startswith("aws:"):
                _, module, _, kind = re.split("[:/]", resource.type)
                type_ = f"aws_{module}_{snake_case(kind)}".replace("_ec2_", "_")
                # The mocks add the address.
                inputs = {k: v for k, v in resource.inputs.items() if k != "privateIp"}
                if kind == "PlacementGroup":
                    # Pulumi generates this required argument.
                    inputs["name"] = resource.name
                if "rules" in inputs:
                    # Pulumi pluralizes the names of repeated blocks.
                    inputs["rule"] = inputs.pop("rules")
                translated.setdefault(type_, {})[f"{variant}_{resource.name}"] = translate(inputs)
    return translated


def validate(prefix: Path, directory: Path, resources: dict) -> dict:
    providers = {"aws": {"source": "registry.terraform.io/hashicorp/aws"}}
    document = {"terraform": {"required_providers": providers}, "resource": resources}
    (directory / "main.tf.json").write_text(json.dumps(document, indent=1))
    tofu = [prefix / "bin/tofu", f"-chdir={directory}"]
    subprocess.run([*tofu, "init", f"-plugin-dir={prefix}/plugins"], check=True)
    process = subprocess.run([*tofu, "validate", "-json"], stdout=subprocess.PIPE, check=False)
    return json.loads(process.stdout)


def test_aws_provider_accepts_every_resource(prefix, resources, tmp_path):
    assert len(resources["aws_instance"]) == len(VARIANTS) * len(NODES)
    result = validate(prefix, tmp_path, resources)
    assert result["diagnostics"] == []
    assert result["valid"]


def test_aws_provider_rejects_invalid_inputs(prefix, resources, tmp_path):
    mistakes = {
        "aws_instance": {"rootBlockDevice": {"volumeType": "gp9"}},
        "aws_route": {"destinationCidrBlock": "10.0.0.1/8"},
        "aws_vpc_security_group_egress_rule": {"toPort": 70_000},
        "aws_ebs_volume": {"sizeGib": 1},
    }
    broken = {
        type_: {"broken": next(iter(resources[type_].values())) | translate(inputs)}
        for type_, inputs in mistakes.items()
    }
    result = validate(prefix, tmp_path, broken)
    assert result["error_count"] == len(mistakes)
    messages = "".join(entry["summary"] + entry["detail"] for entry in result["diagnostics"])
    for mistake in ("gp9", "10.0.0.1/8", "70000", "size_gib"):
        assert mistake in messages


def test_documented_terraform_outputs_give_an_inventory(prefix, tmp_path):
    (tmp_path / "main.tf").write_text(example("stack-outputs.md", "locals"))
    script = (
        f'terraform() {{ "{prefix}/bin/tofu" "$@"; }}\n'
        f'headrace-inventory() {{ "{sys.executable}" -m headrace_infra.inventory "$@"; }}\n'
        "terraform apply -auto-approve\n"
    ) + example("stack-outputs.md", "terraform output")
    environment = os.environ | {"PYTHONPATH": str(paths.PROJECT_DIRECTORY)}
    subprocess.run(["bash", "-ec", script], cwd=tmp_path, env=environment, check=True)
    groups = yaml.safe_load((tmp_path / "inventory/hosts.yml").read_text())["all"]["children"]
    assert list(groups["rack_europe_west1_c"]["hosts"]) == ["hr-c1"]
    assert groups["headrace"]["vars"]["headrace_security"]
    host = groups["headrace"]["hosts"]["hr-c1"]
    assert host["headrace_advertised_address"] == "10.0.0.12"
    assert host["headrace_data_devices"] == ["/dev/disk/by-id/google-data"]
    assert "ProxyCommand ssh -W %h:%p bastion" in (tmp_path / "inventory/ssh_config").read_text()
