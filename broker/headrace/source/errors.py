"""Errors of the source cluster. Their messages never contain credentials."""

from headrace.errors import HeadraceError


class SourceError(HeadraceError):
    """A request to the source cluster failed."""


class AuthenticationError(SourceError):
    """The login failed, and would also fail at the other brokers."""
