"""The syntax of ACLs, and checks for those that Kafka would store but never match."""

import ipaddress
import re

from headrace.readers.units import InvalidValueError

# Resource types with a single instance, and the resource name that ACLs use for it.
SINGLETON_RESOURCES = {"cluster": "kafka-cluster", "registry": "registry"}
# Principal prefixes on the command line and the corresponding types in stored ACLs.
PRINCIPAL_TYPES = {"user": "User", "group": "Group", "role": "RedpandaRole"}
SECOND_RESOURCE = re.compile(r"[,;\s](?:topic|group|subject|transactional.?id):", re.IGNORECASE)
PLACEHOLDER = re.compile(r"\{\{.*\}\}|\$\{.*\}")
WILDCARD_CERTIFICATE = re.compile(r"\*(?:\.[\w-]+)+")

_TOPIC = re.compile(r"[A-Za-z0-9._-]{1,249}")
_LIST = re.compile(r"[,;]|\sfrom(?:\s|$)", re.IGNORECASE)
_QUOTES = "\"'`\u2018\u2019\u201c\u201d\u201e"


class AmbiguousNameError(InvalidValueError):
    """A name is valid, but looks like a list, a pattern or a placeholder."""


def split_principal(principal: str) -> tuple[str, str]:
    """Split a principal into its type and name. The default type is `User`."""
    kind, colon, name = principal.partition(":")
    if not colon:
        return PRINCIPAL_TYPES["user"], principal
    return PRINCIPAL_TYPES.get(kind.lower(), kind), name


def check_resource_name(resource_type: str, name: str) -> None:
    """Raise InvalidValueError unless `name` is `*` or one resource name or prefix."""
    kind = resource_type.lower()
    if name == "*":
        return
    if PLACEHOLDER.search(name):
        reason = "replace the placeholder with its value"
    elif _LIST.search(name) or SECOND_RESOURCE.search(name):
        reason = "an ACL has one resource and one host; write a separate ACL for each"
    elif "*" in name:
        reason = "only a whole name or a prefix can be matched, not a pattern"
    elif _has_stray_characters(name):
        reason = "remove the spaces, quotes or invisible characters"
    elif kind == "topic" and not _TOPIC.fullmatch(name):
        reason = "topic names have up to 249 letters, digits, '.', '_' and '-'"
    else:
        return
    is_valid = not (kind == "topic" or SECOND_RESOURCE.search(name) or _has_stray_characters(name))
    error = AmbiguousNameError if is_valid else InvalidValueError
    raise error(f"invalid {kind} name {name!r}: {reason}")


def check_principal_name(name: str) -> None:
    """Raise InvalidValueError unless `name` is `*` or the name of one user, group or role."""
    if "=" in name and name == name.strip():
        # The distinguished name of a certificate may contain anything.
        return
    if PLACEHOLDER.search(name):
        reason = "replace the placeholder with its value"
    elif re.search("[,;]", name):
        reason = "list each principal separately"
    elif "*" in name and name != "*" and not WILDCARD_CERTIFICATE.fullmatch(name):
        reason = "principals cannot be matched by a pattern; use a role"
    elif not name or _has_stray_characters(name):
        reason = "remove the spaces, quotes or invisible characters"
    else:
        return
    error = AmbiguousNameError if name and not _has_stray_characters(name) else InvalidValueError
    raise error(f"invalid principal {name!r}: {reason}")


def check_host(host: str) -> None:
    """Raise InvalidValueError unless `host` is `*`, an IP address or a CIDR block."""
    address, slash, bits = host.partition("/")
    if host == "*":
        return
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        raise InvalidValueError(
            f"invalid host {host!r}: expected an IP address, a CIDR block such as 10.0.0.0/8, or *"
        ) from None
    if not slash:
        return
    if not re.fullmatch("[0-9]{1,3}", bits) or int(bits) > parsed.max_prefixlen:
        raise InvalidValueError(
            f"invalid host {host!r}: the prefix length must be 0 to {parsed.max_prefixlen}"
        )
    if isinstance(parsed, ipaddress.IPv6Address) and (parsed.ipv4_mapped or parsed.scope_id):
        raise InvalidValueError(
            f"invalid host {host!r}: a CIDR block cannot be IPv4-mapped or have a zone"
        )


def check_address(host: str) -> None:
    """Raise InvalidValueError unless `host` is `*` or one IP address."""
    try:
        if host != "*":
            ipaddress.ip_address(host)
    except ValueError:
        raise InvalidValueError(
            f"invalid host {host!r}: expected one IP address or *, not a name or a network"
        ) from None


def _has_stray_characters(name: str) -> bool:
    return name != name.strip().lstrip(_QUOTES) or not name.isprintable()
