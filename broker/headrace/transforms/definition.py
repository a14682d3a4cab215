"""The user-supplied configuration of a transform."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field, model_validator

from headrace.web.numbers import NUMBER

MIB = 1024 * 1024
NAME_PATTERN = r"^[A-Za-z0-9._-]+$"
MEMORY_BYTES = 128 * MIB
Topic = Annotated[str, Field(min_length=1, max_length=249)]


class Variable(BaseModel):
    """An environment variable for a transform."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    key: str = Field(min_length=1, max_length=128, pattern=r"^[^=\x00]+$")
    value: str = Field(max_length=2048, pattern=r"^[^\x00]*$")


class Definition(BaseModel):
    """The configuration of a transform."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    name: str = Field(
        min_length=1,
        max_length=128,
        pattern=NAME_PATTERN,
        description="Unique name of the transform.",
    )
    input_topic: Topic = Field(description="Topic to read from.")
    output_topics: list[Topic] = Field(
        min_length=1, max_length=8, description="Topics to write to. The first is the default."
    )
    environment: list[Variable] = Field(
        default=[], max_length=128, description="Environment variables for the transform."
    )
    compression: Literal["none", "gzip", "snappy", "lz4", "zstd"] | None = Field(
        default=None, description="Output compression. Defaults to that of the input."
    )
    on_error: Literal["stop", "skip", "dead-letter"] = Field(
        default="stop", description="Action to take when a record fails."
    )
    dead_letter_topic: Topic | None = Field(
        default=None, description="Topic for failed records when `on_error` is `dead-letter`."
    )
    delivery: Literal["exactly-once", "at-least-once"] = Field(
        default="exactly-once",
        description="Delivery guarantee for `read_committed` consumers of the output.",
    )
    partition_by: Literal["input", "key"] = Field(
        default="input",
        description="Partition the output by input partition number or by record key.",
    )
    memory_bytes: Annotated[int, NUMBER] = Field(
        default=MEMORY_BYTES,
        ge=MIB,
        le=64 * 1024 * MIB,
        description="Memory limit per worker process.",
    )
    workers: Annotated[int, NUMBER] = Field(
        default=1, ge=1, le=64, description="Number of worker processes per node."
    )

    @model_validator(mode="after")
    def _validate_topics(self) -> Definition:
        if len(set(self.output_topics)) < len(self.output_topics):
            raise ValueError("output_topics lists a topic twice")
        if (self.dead_letter_topic is not None) != (self.on_error == "dead-letter"):
            raise ValueError("on_error 'dead-letter' and dead_letter_topic must be set together")
        if self.dead_letter_topic in self.output_topics:
            raise ValueError("dead_letter_topic must not be one of output_topics")
        return self

    def destination_topics(self) -> list[str]:
        """Return the output topics and the dead-letter topic."""
        return [*self.output_topics, *filter(None, [self.dead_letter_topic])]
