"""The base of the Confluent-compatible applications: the schema registry and the HTTP proxy."""

from __future__ import annotations

from typing import TYPE_CHECKING

from fastapi import FastAPI
from pydantic import BaseModel, Field

from headrace import __version__

if TYPE_CHECKING:
    from collections.abc import Mapping


class ErrorModel(BaseModel):
    error_code: int = Field(description="The HTTP status, optionally followed by two digits.")
    message: str = Field(description="Human-readable error message.")


def make_app(title: str, description: str, errors: Mapping[int, str]) -> FastAPI:
    """Return an application without routes. `errors` describes each error status."""
    return FastAPI(
        title=title,
        version=__version__,
        description=description,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
        strict_content_type=False,
        responses={
            status: {"model": ErrorModel, "description": text} for status, text in errors.items()
        },
    )
