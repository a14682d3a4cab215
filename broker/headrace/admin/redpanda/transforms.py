"""Data transforms: the routes of Redpanda's tools, with more in their answers."""

from __future__ import annotations

import json
from typing import Annotated, Any, Literal

from fastapi import APIRouter, Path, Request
from pydantic import BaseModel, ConfigDict, Field, ValidationError
from starlette.exceptions import HTTPException

from headrace.admin.login import CALLER
from headrace.admin.models import Answer
from headrace.admin.redpanda.errors import ERRORS, NOT_FOUND, REFUSED, RedpandaRoute
from headrace.admin.state import State  # noqa: TC001 - FastAPI reads it at run time
from headrace.errors import InvalidArgumentError
from headrace.transforms.catalog import Owner
from headrace.transforms.code import CODE_BYTES_MAX
from headrace.transforms.definition import Definition, Variable
from headrace.transforms.status import PartitionProgress, statuses
from headrace.web.login import host_of
from headrace.web.numbers import NUMBER

router = APIRouter(
    prefix="/v1/transform", tags=["transforms"], route_class=RedpandaRoute, responses=ERRORS
)

DEPLOY = "/v1/transform/deploy"
DEFINITION_BYTES_MAX = 1024 * 1024
REDACTED = "[redacted]"
Name = Annotated[str, Path(description="The transform's name.")]
# How Redpanda's tools call a partition's state.
STATUS: dict[str, Literal["running", "inactive", "errored", "unknown"]] = {
    "running": "running",
    "starting": "inactive",
    "stopped": "errored",
    "failing": "errored",
    "paused": "inactive",
    "unknown": "unknown",
}


class Deploy(Definition):
    """What is deployed, before its code."""

    from_offset: str | None = Field(
        default=None,
        description="Where it begins: `+N` records behind the start of each partition, `-N` before "
        "its end, or `@T`, a time in milliseconds since 1970. Empty: with what comes from now on. "
        "A transform that exists goes on where it is.",
    )


class Revised(Answer):
    """A revision runs, or will in a moment."""

    revision: int


class PartitionStatus(Answer):
    """How a partition of its input gets on."""

    node_id: int = Field(description="Who leads it. -1: nobody.")
    partition: int
    status: Literal["running", "inactive", "errored", "unknown"]
    lag: int | None = Field(description="Records that wait. Null: nobody counts them now.")
    offset: int | None = Field(default=None, description="The next record, where one is known.")
    revision: int | None = Field(default=None, description="Whose code it runs.")
    state: str = Field(description="starting, running, stopped, failing, paused or unknown.")
    error: str | None = Field(default=None, description="Why it does not go on.")


class Transform(Definition):
    """A transform of the cluster."""

    model_config = ConfigDict(extra="ignore", frozen=True)

    revision: int
    language: Literal["python", "wasm"]
    is_paused: bool
    status: list[PartitionStatus] = Field(description="One for each partition of its input.")
    refused: dict[int, str] = Field(
        description="Nodes that still run another revision, and why this one does not start there."
    )


class Patch(BaseModel):
    """What can be changed without new code."""

    model_config = ConfigDict(extra="forbid")

    env: list[Variable] | None = Field(default=None, description="Instead of all variables.")
    is_paused: bool | None = None
    compression: Literal["none", "gzip", "snappy", "lz4", "zstd"] | None = None


class Resume(BaseModel):
    """How partitions go on that have stopped."""

    model_config = ConfigDict(extra="forbid")

    skip: bool = Field(
        default=False, description="Behind the record that stopped them; else they try it again."
    )


class Resumed(Answer):
    """Records that are passed over, by partition."""

    skipped: dict[int, int]


class Revert(BaseModel):
    """An earlier revision."""

    model_config = ConfigDict(extra="forbid")

    revision: Annotated[int, NUMBER] = Field(ge=1)


async def _body(request: Request) -> tuple[dict[str, Any], bytes]:
    """The JSON object at the beginning, and the code behind it."""
    body = bytearray()
    async for piece in request.stream():
        body += piece
        if len(body) > CODE_BYTES_MAX + DEFINITION_BYTES_MAX:
            raise HTTPException(413, f"code has at most {CODE_BYTES_MAX} bytes")
    text = bytes(body).decode("utf-8", "surrogateescape")
    try:
        found, end = json.JSONDecoder().raw_decode(text)
    except ValueError as error:
        why = f"the body begins with a JSON object, and the code follows: {error}"
        raise InvalidArgumentError("invalid_argument", why) from None
    if not isinstance(found, dict):
        raise InvalidArgumentError("invalid_argument", "the body begins with a JSON object")
    return found, bytes(body[len(text[:end].encode("utf-8", "surrogateescape")) :])


def _problems(error: ValidationError) -> str:
    return "; ".join(
        f"{'.'.join(map(str, one['loc']))}: {one['msg']}" if one["loc"] else one["msg"]
        for one in error.errors()
    )


@router.post(
    "/deploy",
    responses=NOT_FOUND | REFUSED,
    openapi_extra={
        "requestBody": {
            "required": True,
            "content": {
                "application/octet-stream": {"schema": {"type": "string", "format": "binary"}}
            },
        }
    },
)
async def deploy(request: Request, state: State) -> Revised:
    """Deploys a transform, or another revision of one.

    The body is a JSON object (name, input_topic, output_topics, …) with the code at once behind
    it: a WebAssembly module, or a zip with transform.py.
    """
    given, code = await _body(request)
    try:
        asked = Deploy.model_validate(given)
    except ValidationError as error:
        raise InvalidArgumentError("invalid_argument", _problems(error)) from None
    definition = Definition.model_validate(asked.model_dump(exclude={"from_offset"}))
    names = request.scope.get(CALLER)
    owner = None
    if names is not None:
        owner = Owner(principal=names[0], groups=names[1:], host=host_of(request))
    number = await state.transforms.deploy(definition, code, owner, asked.from_offset)
    return Revised(revision=number)


async def _may_deploy(request: Request, state: State) -> bool:
    names = request.scope.get(CALLER)
    if names is None:
        return True
    question = {
        "principal": names[0],
        "groups": names[1:],
        "host": host_of(request),
        "operation": "alter",
        "resource_type": "cluster",
        "resources": ["kafka-cluster"],
    }
    return all(await state.engine.call("may_each", question))


def _fields(definition: Definition, *, with_values: bool) -> dict[str, Any]:
    fields = definition.model_dump()
    if not with_values:
        for variable in fields["environment"]:
            variable["value"] = REDACTED
    return fields


@router.get("")
async def list_transforms(request: Request, state: State) -> list[Transform]:
    """List all transforms with their status.

    Variable values are redacted unless the caller has the alter permission on the cluster.
    """
    found = await statuses(state.transforms)
    with_values = await _may_deploy(request, state)
    return [
        Transform(
            **_fields(one.deployed.revision.definition, with_values=with_values),
            revision=one.deployed.revision.number,
            language=one.deployed.revision.language,
            is_paused=one.deployed.is_paused,
            status=[_status(lane) for lane in one.lanes],
            refused=one.refused,
        )
        for one in found.values()
    ]


def _status(lane: PartitionProgress) -> PartitionStatus:
    is_barred = lane.state == "paused" and lane.error
    return PartitionStatus(
        node_id=-1 if lane.node is None else lane.node,
        partition=lane.partition,
        status="errored" if is_barred else STATUS[lane.state],
        lag=lane.lag,
        offset=lane.offset,
        revision=lane.revision,
        state=lane.state,
        error=lane.error,
    )


@router.delete("/{name}", responses=NOT_FOUND | REFUSED)
async def delete_transform(name: Name, state: State) -> Answer:
    """Ends a transform and deletes its code and offsets. What it has written stays."""
    await state.transforms.delete(name)
    return Answer()


@router.put("/{name}/meta", responses=NOT_FOUND | REFUSED)
async def change_transform(name: Name, patch: Patch, state: State) -> Answer:
    """Pauses a transform or lets it go on, or gives it other variables."""
    if patch.env is not None or patch.compression is not None:
        await state.transforms.set_variables(name, patch.env, patch.compression)
    if patch.is_paused:
        await state.transforms.pause(name)
    elif patch.is_paused is not None:
        await state.transforms.change(name, is_paused=False)
    return Answer()


@router.post("/{name}/resume", responses=NOT_FOUND | REFUSED)
async def resume_transform(name: Name, how: Resume, state: State) -> Resumed:
    """Has partitions go on that have stopped or were paused."""
    return Resumed(skipped=await state.transforms.resume(name, skip=how.skip))


@router.post("/{name}/revert", responses=NOT_FOUND | REFUSED)
async def revert_transform(name: Name, to: Revert, state: State) -> Revised:
    """Deploys an earlier revision again."""
    return Revised(revision=await state.transforms.go_back(name, to.revision))
