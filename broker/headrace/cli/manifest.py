"""Validate YAML manifests with pydantic models."""

from typing import Annotated, Any, TypeVar

from pydantic import BaseModel, BeforeValidator, ValidationError, model_validator
from pydantic_core import PydanticKnownError

from headrace.cli.output import note
from headrace.readers.textfile import InputError
from headrace.readers.yamlfile import Document

M = TypeVar("M", bound=BaseModel)


def _reject_separators(value: Any) -> Any:
    """Keep pydantic from reading `1.000`, which may mean a thousand, as 1."""
    if isinstance(value, str) and value.endswith(".000"):
        raise PydanticKnownError("int_parsing")
    return value


Integer = Annotated[int, BeforeValidator(_reject_separators)]
# A list whose brackets may be omitted if it has one item.
TextList = Annotated[
    list[str], BeforeValidator(lambda value: [value] if isinstance(value, str) else value)
]
REASONS = {
    "extra_forbidden": "unknown key",
    "model_type": "expected a mapping of KEY: VALUE",
    "dict_type": "expected a mapping of KEY: VALUE",
    "list_type": "expected a list",
    "int_parsing": "expected a whole number without separators",
    "string_type": "expected one value; quote it if it contains ': ' or starts with # & [ or {",
}


class Section(BaseModel, extra="forbid"):
    """A mapping in which a key without a value is the same as an omitted key."""

    @model_validator(mode="before")
    @classmethod
    def _omit_empty(cls, data: Any) -> Any:
        if not isinstance(data, dict):
            return data
        return {k: v for k, v in data.items() if v is not None or k not in cls.model_fields}


def validate(model: type[M], document: Document) -> M:
    """Convert a document, or raise InputError. Errors omit values, which may be secret."""
    if document.is_empty():
        note(f"warning: {InputError(document.name, 'is empty')}")
    try:
        return model.model_validate(document.data)
    except ValidationError as error:
        problem = error.errors(include_input=False, include_url=False)[0]
        reason = REASONS.get(problem["type"], problem["msg"])
        if problem["type"] == "string_type" and document.is_blank(*problem["loc"]):
            reason = "has no value; add one or remove the line"
        raise document.error(reason, *problem["loc"]) from None
