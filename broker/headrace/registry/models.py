"""Request bodies. Unknown fields are ignored, as in Confluent's registry."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field

from headrace.web.numbers import NUMBER


def _null_as_empty(value: Any) -> Any:
    return [] if value is None else value


class Model(BaseModel):
    model_config = ConfigDict(extra="ignore")


class ReferenceModel(Model):
    """A reference to another schema."""

    name: str = Field(description="Type name, import path or `$ref` used in the schema.")
    subject: str = Field(description="Subject of the referenced schema.")
    version: Annotated[int, NUMBER] = Field(
        description="Version of the referenced schema, or -1 for the latest.", ge=-1, le=2**31 - 1
    )


class Metadata(Model):
    """Tags and properties attached to a schema."""

    tags: dict[str, list[str]] | None = None
    properties: dict[str, str] | None = None
    sensitive: list[str] | None = None


class Rule(Model):
    """A data contract rule."""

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
    """Rules that clients apply when they serialize and deserialize."""

    migrationRules: list[Rule] | None = None  # noqa: N815
    domainRules: list[Rule] | None = None  # noqa: N815
    encodingRules: list[Rule] | None = None  # noqa: N815
    enableAt: str | None = None  # noqa: N815


class SchemaBody(Model):
    """A schema to register, look up or check for compatibility."""

    schema_: str | None = Field(
        default=None,
        alias="schema",
        description="The schema text. Omit it to change only the metadata or the rules.",
    )
    schemaType: str | None = Field(  # noqa: N815
        default=None, description="AVRO (the default), PROTOBUF or JSON."
    )
    references: Annotated[list[ReferenceModel], BeforeValidator(_null_as_empty)] = []
    metadata: Metadata | None = None
    ruleSet: RuleSet | None = None  # noqa: N815
    id: Annotated[int, Field(le=2**31 - 1), NUMBER] | None = Field(
        default=None, description="Schema ID to assign. Allowed only in IMPORT mode."
    )
    version: Annotated[int, Field(le=2**31 - 1), NUMBER] | None = Field(
        default=None,
        description="The expected next version, or -1 to make an earlier schema the latest again.",
    )
    guid: str | None = Field(default=None, description="In IMPORT mode: the GUID at the source.")

    @property
    def has_schema(self) -> bool:
        return bool(self.schema_ and not self.schema_.isspace())


class ConfigBody(Model):
    """Settings to update. Null removes a setting; omitted settings are unchanged."""

    model_config = ConfigDict(extra="allow")

    compatibility: str | None = None


class ModeBody(Model):
    """The mode to set."""

    mode: str
