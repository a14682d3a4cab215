"""The users that may log in."""

from typing import Annotated, Literal
from urllib.parse import unquote

from fastapi import APIRouter, Path
from pydantic import BaseModel, BeforeValidator, ConfigDict, Field

from headrace.admin.models import Answer
from headrace.admin.redpanda.errors import ERRORS, NOT_FOUND, REFUSED, RedpandaRoute
from headrace.admin.state import State

router = APIRouter(
    prefix="/v1/security/users", tags=["security"], route_class=RedpandaRoute, responses=ERRORS
)


# In any letters it is less than the engine takes.
NAME_CHARS = 250
Algorithm = Annotated[
    Literal["SCRAM-SHA-256", "SCRAM-SHA-512"],
    BeforeValidator(lambda value: value.upper() if isinstance(value, str) else value),
]
Name = Annotated[str, Path(description="The user's name."), BeforeValidator(unquote)]


class Password(BaseModel):
    """A user's password."""

    model_config = ConfigDict(extra="forbid")

    password: str = Field(min_length=1, description="As the user types it.")
    algorithm: Algorithm | None = Field(
        default=None,
        description="SCRAM-SHA-256 or SCRAM-SHA-512. Empty: the user may log in by either.",
    )


class NewUser(Password):
    """A user to be made."""

    username: str = Field(
        min_length=1,
        max_length=NAME_CHARS,
        description="Its name; access rules call it `User:NAME`.",
    )


class Done(Answer):
    """What has come of it."""

    changed: bool = Field(default=True, description="False: the user has that password already.")


@router.get("")
async def list_users(state: State) -> list[str]:
    """The names of all users."""
    return [user["name"] for user in await state.engine.call("users")]


@router.post("", responses=REFUSED)
async def create_user(user: NewUser, state: State) -> Done:
    """Makes a user. It may do nothing until rules allow it."""
    return await _set_password(state, user.username, user, is_new=True)


@router.put("/{name}", responses=NOT_FOUND)
async def change_password(name: Name, password: Password, state: State) -> Done:
    """Gives a user another password. Connections that are open stay open."""
    return await _set_password(state, name, password, is_new=False)


@router.delete("/{name}", responses=NOT_FOUND)
async def delete_user(name: Name, state: State) -> Done:
    """Deletes a user. Its open connections end with their next request."""
    await state.engine.call("delete_user", {"user": name})
    return Done()


async def _set_password(state: State, name: str, password: Password, *, is_new: bool) -> Done:
    arguments = {
        "user": name,
        "password": password.password,
        "mechanism": password.algorithm,
        "new": is_new,
    }
    return Done.model_validate(await state.engine.call("set_password", arguments))
