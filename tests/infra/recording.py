"""Run the Pulumi program against mocks and record the resources that it registers."""

from __future__ import annotations

import asyncio
import functools
import warnings
from dataclasses import dataclass, field
from typing import Any

import pulumi
from pulumi.runtime import mocks as pulumi_mocks
from pulumi.runtime.stack import run_pulumi_func
from pulumi.runtime.sync_await import _sync_await

from headrace_infra import compose, config

# The SDK emits deprecation warnings for its own modules on import.
with warnings.catch_warnings():
    warnings.simplefilter("ignore", DeprecationWarning)
    import pulumi_aws

    _LOADED = (pulumi_aws.ebs.Volume, pulumi_aws.ec2.Vpc, pulumi_aws.iam.Role, pulumi_aws.vpc)
    _LOADED += (pulumi_aws.s3.Bucket,)


@dataclass(frozen=True)
class Resource:
    """A registered resource with its camelCase inputs and its options."""

    type: str
    name: str
    inputs: dict[str, Any]
    parent: str
    protect: bool
    retain_on_delete: bool
    ignore_changes: tuple[str, ...]
    dependencies: frozenset[str]
    provider: str


@dataclass
class Recorded:
    """All resources of a run, and the program's exports."""

    resources: list[Resource] = field(default_factory=list)
    exports: dict[str, Any] = field(default_factory=dict)
    lookup_providers: set[str] = field(default_factory=set)

    def of(self, type_: str) -> dict[str, Resource]:
        """Return the resources of a type sorted by name, because registration order varies."""
        by_name = {resource.name: resource for resource in self.resources if resource.type == type_}
        return dict(sorted(by_name.items()))


class _Mocks(pulumi_mocks.Mocks):
    def new_resource(self, args: pulumi_mocks.MockResourceArgs) -> tuple[str, dict[str, Any]]:
        state = dict(args.inputs)
        if args.typ == "aws:ec2/instance:Instance":
            state["privateIp"] = f"10.40.0.{10 + ord(args.name[-2]) - ord('a')}"
        return f"{args.name}-id", state

    def call(self, args: pulumi_mocks.MockCallArgs) -> dict[str, Any]:
        if args.token == "aws:ec2/getAmi:getAmi":
            (pattern,) = args.args["filters"][0]["values"]
            return {"id": f"newest of {pattern}", **args.args}
        if args.token == "aws:ec2/getInstanceType:getInstanceType":
            name = args.args["instanceType"]
            return {
                "instanceStorageSupported": name.startswith("i"),
                "supportedArchitectures": ["arm64" if name.startswith("m7g") else "x86_64"],
            }
        if args.token == "aws:ec2/getInstanceTypeOfferings:getInstanceTypeOfferings":
            regions = ("eu-central-1", "eu-west-1")
            return {"locations": [region + zone for region in regions for zone in "abc"]}
        if args.token == "aws:ec2/getVpc:getVpc":
            return {"cidrBlock": "172.20.0.0/16"}
        raise AssertionError(f"unexpected provider call: {args.token}")


class _Monitor(pulumi_mocks.MockMonitor):
    """Mocks do not see a resource's options; the monitor does."""

    def __init__(self, recorded: Recorded) -> None:
        super().__init__(_Mocks())
        self._recorded = recorded

    def Invoke(self, request: Any) -> Any:  # noqa: N802 - named by the protocol
        self._recorded.lookup_providers.add(request.provider)
        return super().Invoke(request)

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802 - named by the protocol
        response = super().RegisterResource(request)
        if request.type != "pulumi:pulumi:Stack":
            self._recorded.resources.append(
                Resource(
                    type=request.type,
                    name=request.name,
                    inputs=self.resources[response.urn].state,
                    parent=request.parent,
                    protect=request.protect,
                    retain_on_delete=request.retainOnDelete,
                    ignore_changes=tuple(request.ignoreChanges),
                    dependencies=frozenset(urn.split("::")[-1] for urn in request.dependencies),
                    provider=request.provider,
                )
            )
        return response


def run(settings: config.Settings, stack: str = "test") -> Recorded:
    return run_program(lambda: compose.machines(settings, stack), stack)


@functools.cache
def event_loop() -> asyncio.AbstractEventLoop:
    """Return the loop of Pulumi's global state. `asyncio.run` in another test unsets it."""
    return asyncio.new_event_loop()


def run_program(create_exports, stack: str = "test") -> Recorded:
    asyncio.set_event_loop(event_loop())
    recorded = Recorded()
    pulumi.runtime.set_mocks(_Mocks(), "headrace", stack, monitor=_Monitor(recorded))

    def program() -> None:
        exports = pulumi.Output.from_input(create_exports())
        recorded.exports = _sync_await(exports.future())

    _sync_await(run_pulumi_func(program))
    return recorded
