"""Roles: named sets of users and groups that access rules can be written for."""

from typing import Annotated, Any, Literal
from urllib.parse import unquote

from fastapi import APIRouter, Path, Query, Request, Response
from pydantic import BaseModel, BeforeValidator, ConfigDict, Field

from headrace.admin.login import CALLER
from headrace.admin.models import Answer
from headrace.admin.redpanda.errors import ERRORS, NOT_FOUND, REFUSED, RedpandaRoute
from headrace.admin.redpanda.users import NAME_CHARS
from headrace.admin.state import AdminState, State
from headrace.errors import NotFoundError

router = APIRouter(
    prefix="/v1/security", tags=["security"], route_class=RedpandaRoute, responses=ERRORS
)
Kind = Literal["User", "Group"]
RoleName = Annotated[str, Path(description="The role's name."), BeforeValidator(unquote)]


class Member(BaseModel):
    """A user, or a group that tokens name."""

    model_config = ConfigDict(extra="forbid")

    name: str = Field(min_length=1, max_length=NAME_CHARS)
    principal_type: Kind = "User"

    def principal(self) -> str:
        """As access rules name it."""
        return f"{self.principal_type}:{self.name}"


class NewRole(BaseModel):
    """A role to be made."""

    model_config = ConfigDict(extra="forbid")

    role: str = Field(
        min_length=1,
        max_length=NAME_CHARS,
        description="Its name; access rules call it `RedpandaRole:NAME`.",
    )


class OtherMembers(BaseModel):
    """Who belongs to a role from now on, and who does not."""

    model_config = ConfigDict(extra="forbid")

    add: list[Member] = Field(default=[], max_length=1000)
    remove: list[Member] = Field(default=[], max_length=1000)


class RoleFilter(BaseModel):
    """Which roles."""

    model_config = ConfigDict(extra="forbid")

    filter: str = Field(default="", description="Only names that begin so.")
    principal: str | None = Field(default=None, description="Only roles of this member.")
    principal_type: Kind = Field(default="User", description="What `principal` is.")


class RoleLine(Answer):
    """A role by its name."""

    name: str


class RoleList(Answer):
    """Roles by their names."""

    roles: list[RoleLine]


class Role(Answer):
    """A role."""

    name: str
    members: list[Member]


class Members(Answer):
    """Who belongs to a role."""

    members: list[Member]


class Changed(Answer):
    """What has changed."""

    role: str
    created: bool
    added: list[Member]
    removed: list[Member]


@router.get("/roles")
async def list_roles(wanted: Annotated[RoleFilter, Query()], state: State) -> RoleList:
    """All roles, or those that fit."""
    member = f"{wanted.principal_type}:{wanted.principal}" if wanted.principal else None
    found = await _roles(state)
    fits = (
        name
        for name, members in found.items()
        if name.startswith(wanted.filter) and (member is None or member in members)
    )
    return RoleList(roles=[RoleLine(name=name) for name in fits])


@router.post("/roles", status_code=201, responses=REFUSED)
async def create_role(new: NewRole, state: State) -> NewRole:
    """Makes a role. It has no members yet, and may do nothing until rules allow it."""
    await state.engine.call("create_role", {"role": new.role})
    return new


@router.get("/roles/{role}", responses=NOT_FOUND)
async def one_role(role: RoleName, state: State) -> Role:
    """A role with its members."""
    return Role(name=role, members=await _members(state, role))


@router.delete("/roles/{role}", status_code=204, responses=NOT_FOUND)
async def delete_role(role: RoleName, state: State) -> Response:
    """Deletes a role, and all access rules for it."""
    await state.engine.call("delete_role", {"role": role})
    return Response(status_code=204)


@router.get("/roles/{role}/members", responses=NOT_FOUND)
async def role_members(role: RoleName, state: State) -> Members:
    """Who belongs to a role."""
    return Members(members=await _members(state, role))


@router.post("/roles/{role}/members", responses=NOT_FOUND)
async def change_members(
    role: RoleName,
    change: OtherMembers,
    state: State,
    create: Annotated[bool, Query(description="Make the role if there is none.")] = False,
) -> Changed:
    """Takes members in, and others out. Open connections heed it with their next request."""
    known = await _roles(state)
    is_new = create and role not in known
    if is_new:
        await state.engine.call("create_role", {"role": role})
    add = [member.principal() for member in change.add]
    remove = [member.principal() for member in change.remove]
    await state.engine.call("alter_role", {"role": role, "add": add, "remove": remove})
    before = set(known.get(role, []))
    return Changed(
        role=role,
        created=is_new,
        added=[_member(one) for one in dict.fromkeys(add) if one not in before],
        removed=[_member(one) for one in dict.fromkeys(remove) if one in before - set(add)],
    )


@router.get("/users/roles")
async def own_roles(request: Request, state: State) -> RoleList:
    """The caller's roles; none where nobody logs in."""
    names = set(request.scope.get(CALLER, []))
    found = await _roles(state)
    mine = (name for name, members in found.items() if names.intersection(members))
    return RoleList(roles=[RoleLine(name=name) for name in mine])


async def _roles(state: AdminState) -> dict[str, list[str]]:
    found: dict[str, list[str]] = await state.engine.call("roles")
    return found


async def _members(state: AdminState, role: str) -> list[Member]:
    members: Any = (await _roles(state)).get(role)
    if members is None:
        raise NotFoundError("not_found", f"there is no role {role!r}")
    return [_member(one) for one in members]


def _member(principal: str) -> Member:
    kind, _, name = principal.partition(":")
    return Member.model_validate({"name": name, "principal_type": kind})
