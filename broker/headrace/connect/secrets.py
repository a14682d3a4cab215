"""Recognizes secrets in connector configurations and error messages."""

import re
from collections.abc import Collection, Mapping

MASK = "********"
_SECRET_KEY = re.compile(
    r"(?i)(passw(or)?d|passphrase|\.pwd|secret|token|credentials(\.json)?|jaas\.config|user\.info"
    r"|authorization|(api|access|account|keystore|private|secret)[._-]?key)$"
)
# A config provider's variable: ${PROVIDER:[PATH:]KEY}.
_REFERENCE = re.compile(r"\$\{[\w.-]+:[^${}]+\}")
_EMBEDDED = re.compile(
    r"(?i)((?:password|pwd|secret|token|(?:api|access|account)[_-]?key)=|(?:api-key:|\bbearer ) *+"
    r"""|authorization: *basic ++|"private_key": *+)"""
    r"""(?!["']?\$\{)(?:"[^"]+"|'[^']+'|\{[^}]+\}|[^\s&;"']+)"""
    r"|(://[^/\s:@${]*:|:thin:\w+/)(?!\$\{)[^/\s]+(?=@)"
)


def is_literal_secret(key: str, value: str, secret_keys: Collection[str] = ()) -> bool:
    """Return whether a value is or contains a secret, rather than a reference to one."""
    if _EMBEDDED.search(value):
        return True
    is_secret = key in secret_keys or _SECRET_KEY.search(key) is not None
    # Only a composite value, such as a JAAS entry, has text around its reference.
    is_composite = key.lower().endswith(("jaas.config", "user.info", "authorization"))
    reference = _REFERENCE.search(value) if is_composite else _REFERENCE.fullmatch(value)
    return is_secret and value not in {"", "true", "false"} and not reference


def mask(config: Mapping[str, str], secret_keys: Collection[str] = ()) -> dict[str, str]:
    return {
        key: MASK if is_literal_secret(key, value, secret_keys) else value
        for key, value in sorted(config.items())
    }


def redact(text: str) -> str:
    """Remove the passwords of connection strings, which drivers quote in their errors."""
    return _EMBEDDED.sub(lambda match: (match[1] or match[2]) + MASK, text)


def redact_invalid(error: str, value: str) -> str:
    """Remove from a validation error what the worker has resolved a reference in `value` to."""
    if _REFERENCE.search(value):
        error = re.sub(r"(?s)(?<=Invalid value ).*(?= for configuration )", MASK, error)
    return redact(error)
