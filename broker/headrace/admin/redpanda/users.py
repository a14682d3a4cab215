"""SCRAM users."""

from typing import Annotated, Literal
from urllib.parse import unquote

from fastapi import APIRouter, Path
from pydantic import BaseModel, BeforeValidator, ConfigDict, Field

from headrace.admin.models import Answer
from headrace.admin.redpanda.errors import CONFLICT, ERRORS, NOT_FOUND, RedpandaRoute
from headrace.admin.state import State

router = APIRouter(
    prefix="/v1/security/users", tags=["security"], route_class=RedpandaRoute, responses=ERRORS
)


# Within the engine's byte limit for any characters.
MAX_NAME_LENGTH = 250
Algorithm = Annotated[
    Literal["SCRAM-SHA-256", "SCRAM-SHA-512"],
    BeforeValidator(lambda value: value.upper() if isinstance(value, str) else value),
]
Name = Annotated[str, Path(description="The user's name."), BeforeValidator(unquote)]


class Password(BaseModel):
    model_config = ConfigDict(extra="forbid")

    password: str = Field(min_length=1, description="The plaintext password.")
    algorithm: Algorithm | None = Field(
        default=None,
        description="SCRAM-SHA-256 or SCRAM-SHA-512. Default: both.",
    )


class NewUser(Password):
    username: str = Field(
        min_length=1,
        max_length=MAX_NAME_LENGTH,
        description="The user name. Its principal in ACLs is `User:NAME`.",
    )


class Done(Answer):
    """The result of a change to a user."""

    changed: bool = Field(default=True, description="False if the user already had this password.")


@router.get("")
async def list_users(state: State) -> list[str]:
    """List user names."""
    return [user["name"] for user in await state.cluster.access.users()]


@router.post("", responses=CONFLICT)
async def create_user(user: NewUser, state: State) -> Done:
    """Create a user. Grant permissions separately, with ACLs."""
    return await _set_password(state, user.username, user, is_new=True)


@router.put("/{name}", responses=NOT_FOUND)
async def change_password(name: Name, password: Password, state: State) -> Done:
    """Change a user's password. Open connections are not affected."""
    return await _set_password(state, name, password, is_new=False)


@router.delete("/{name}", responses=NOT_FOUND)
async def delete_user(name: Name, state: State) -> Done:
    """Delete a user. The user's connections are closed at their next request."""
    await state.cluster.access.delete_user(name)
    return Done()


async def _set_password(state: State, name: str, password: Password, *, is_new: bool) -> Done:
    changed = await state.cluster.access.set_password(
        name, password.password, create=is_new, mechanism=password.algorithm
    )
    return Done(changed=changed)
