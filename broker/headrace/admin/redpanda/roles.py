"""Roles: named sets of users and groups that ACLs can refer to."""

from typing import Annotated, Literal
from urllib.parse import unquote

from fastapi import Path, Query, Request, Response
from pydantic import BeforeValidator, Field

from headrace.admin.auth import authenticated_user
from headrace.admin.dependencies import State
from headrace.admin.models import RequestModel, ResponseModel
from headrace.admin.redpanda.errors import CONFLICT, NOT_FOUND, redpanda_router
from headrace.admin.redpanda.users import MAX_NAME_LENGTH
from headrace.admin.state import AdminState
from headrace.errors import NotFoundError

router = redpanda_router("/v1/security", "security")
PrincipalType = Literal["User", "Group"]
RoleName = Annotated[str, Path(description="The role's name."), BeforeValidator(unquote)]


class Member(RequestModel):
    """A user, or a group from a token's claims."""

    name: str = Field(min_length=1, max_length=MAX_NAME_LENGTH)
    principal_type: PrincipalType = "User"

    def principal(self) -> str:
        return f"{self.principal_type}:{self.name}"


class NewRole(RequestModel):
    role: str = Field(
        min_length=1,
        max_length=MAX_NAME_LENGTH,
        description="The role name. Its principal in ACLs is `RedpandaRole:NAME`.",
    )


class MembershipChange(RequestModel):
    """Members to add to and remove from a role."""

    add: list[Member] = Field(default=[], max_length=1000)
    remove: list[Member] = Field(default=[], max_length=1000)


class RoleFilter(RequestModel):
    filter: str = Field(default="", description="Filter by name prefix.")
    principal: str | None = Field(default=None, description="Filter by member.")
    principal_type: PrincipalType = Field(default="User", description="The type of `principal`.")


class RoleSummary(ResponseModel):
    name: str


class RoleList(ResponseModel):
    roles: list[RoleSummary]


class Role(ResponseModel):
    name: str
    members: list[Member]


class Members(ResponseModel):
    members: list[Member]


class Changed(ResponseModel):
    """The result of a membership change."""

    role: str
    created: bool
    added: list[Member]
    removed: list[Member]


@router.get("/roles")
async def list_roles(query: Annotated[RoleFilter, Query()], state: State) -> RoleList:
    """List roles."""
    member = f"{query.principal_type}:{query.principal}" if query.principal else None
    roles = await state.cluster.access.roles()
    matching = (
        name
        for name, members in roles.items()
        if name.startswith(query.filter) and (member is None or member in members)
    )
    return RoleList(roles=[RoleSummary(name=name) for name in matching])


@router.post("/roles", status_code=201, responses=CONFLICT)
async def create_role(new: NewRole, state: State) -> NewRole:
    """Create a role with no members or permissions."""
    await state.cluster.access.create_role(new.role)
    return new


@router.get("/roles/{role}", responses=NOT_FOUND)
async def get_role(role: RoleName, state: State) -> Role:
    """Get a role and its members."""
    return Role(name=role, members=await _members(state, role))


@router.delete("/roles/{role}", status_code=204, responses=NOT_FOUND)
async def delete_role(role: RoleName, state: State) -> Response:
    """Delete a role and its ACLs."""
    await state.cluster.access.delete_role(role)
    return Response(status_code=204)


@router.get("/roles/{role}/members", responses=NOT_FOUND)
async def role_members(role: RoleName, state: State) -> Members:
    """List the members of a role."""
    return Members(members=await _members(state, role))


@router.post("/roles/{role}/members", responses=NOT_FOUND)
async def change_members(
    role: RoleName,
    change: MembershipChange,
    state: State,
    create: Annotated[bool, Query(description="Create the role if it does not exist.")] = False,
) -> Changed:
    """Add and remove members. Open connections are affected from their next request."""
    roles = await state.cluster.access.roles()
    is_new = create and role not in roles
    if is_new:
        await state.cluster.access.create_role(role)
    add = [member.principal() for member in change.add]
    remove = [member.principal() for member in change.remove]
    await state.cluster.access.alter_role(role, add, remove)
    before = set(roles.get(role, []))
    return Changed(
        role=role,
        created=is_new,
        added=[_member(name) for name in dict.fromkeys(add) if name not in before],
        removed=[_member(name) for name in dict.fromkeys(remove) if name in before - set(add)],
    )


@router.get("/users/roles")
async def own_roles(request: Request, state: State) -> RoleList:
    """List the caller's roles. The list is empty if authentication is disabled."""
    user = authenticated_user(request)
    names = set(user.names if user else ())
    roles = await state.cluster.access.roles()
    matching = (name for name, members in roles.items() if names.intersection(members))
    return RoleList(roles=[RoleSummary(name=name) for name in matching])


async def _members(state: AdminState, role: str) -> list[Member]:
    members = (await state.cluster.access.roles()).get(role)
    if members is None:
        raise NotFoundError("not_found", f"role {role!r} not found")
    return [_member(name) for name in members]


def _member(principal: str) -> Member:
    kind, _, name = principal.partition(":")
    return Member.model_validate({"name": name, "principal_type": kind})
