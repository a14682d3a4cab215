"""Rejects booleans in numeric request fields; pydantic would accept `true` as 1."""

from pydantic import BeforeValidator
from pydantic_core import PydanticCustomError


def _no_boolean(value: object) -> object:
    if isinstance(value, bool):
        raise PydanticCustomError("number_type", "Input should be a number, not true or false")
    return value


# Put it after the bounds, or the schema of a nullable field omits them: `Annotated[int,
# Field(ge=1), NUMBER]`.
NUMBER = BeforeValidator(_no_boolean)
