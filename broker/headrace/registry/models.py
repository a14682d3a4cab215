"""Bodies of requests. Fields that nobody knows are passed over, as by Confluent's registry."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field

from headrace.web.numbers import NUMBER


def _or_nothing(value: Any) -> Any:
    """Null means absent."""
    return [] if value is None else value


class Model(BaseModel):
    """What all bodies share."""

    model_config = ConfigDict(extra="ignore")


class ReferenceModel(Model):
    """Another schema that this one needs."""

    name: str = Field(description="What the schema calls it: a type, a file, a `$ref`.")
    subject: str = Field(description="Where it is registered.")
    version: Annotated[int, NUMBER] = Field(
        description="Its version; -1: the latest.", ge=-1, le=2**31 - 1
    )


class Metadata(Model):
    """What people and programs say about a schema."""

    tags: dict[str, list[str]] | None = None
    properties: dict[str, str] | None = None
    sensitive: list[str] | None = None


class Rule(Model):
    """A rule of a data contract, for clients."""

    name: str = Field(pattern=r"^[^\W\d][\w-]*$", max_length=64)
    doc: str | None = None
    kind: str | None = Field(default=None, pattern="^(TRANSFORM|CONDITION)$")
    mode: str | None = None
    type: str
    tags: list[str] | None = None
    params: dict[str, str] | None = None
    expr: str | None = None
    onSuccess: str | None = None  # noqa: N815 - Confluent's names
    onFailure: str | None = None  # noqa: N815
    disabled: bool | None = None


class RuleSet(Model):
    """Rules that clients carry out when they write and read."""

    migrationRules: list[Rule] | None = None  # noqa: N815
    domainRules: list[Rule] | None = None  # noqa: N815
    encodingRules: list[Rule] | None = None  # noqa: N815
    enableAt: str | None = None  # noqa: N815


class SchemaBody(Model):
    """A schema to register, to look for or to compare."""

    schema_: str | None = Field(
        default=None,
        alias="schema",
        description="The schema text. Omit it to change only the metadata or the rules.",
    )
    schemaType: str | None = Field(  # noqa: N815
        default=None, description="AVRO (the default), PROTOBUF or JSON."
    )
    references: Annotated[list[ReferenceModel], BeforeValidator(_or_nothing)] = []
    metadata: Metadata | None = None
    ruleSet: RuleSet | None = None  # noqa: N815
    id: Annotated[int, Field(le=2**31 - 1), NUMBER] | None = Field(
        default=None, description="In mode IMPORT only."
    )
    version: Annotated[int, Field(le=2**31 - 1), NUMBER] | None = Field(
        default=None,
        description="The next one, or -1: an older schema becomes the latest again.",
    )
    guid: str | None = Field(default=None, description="In IMPORT mode: the GUID at the source.")

    @property
    def has_schema(self) -> bool:
        """Whether the body contains a schema text."""
        return bool(self.schema_ and not self.schema_.isspace())


class ConfigBody(Model):
    """What to set. Null takes back what was set, what is absent stays."""

    model_config = ConfigDict(extra="allow")

    compatibility: str | None = None


class ModeBody(Model):
    """The mode to set."""

    mode: str
