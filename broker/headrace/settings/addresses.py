"""Where a node listens, where it is reached, and what it asks of who connects."""

from __future__ import annotations

import ipaddress
import socket
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field

HOST_LABEL_MAX_CHARS = 63
HOST_MAX_CHARS = 253
DEFAULT_KAFKA_PORT = 9092
DEFAULT_RPC_PORT = 33145
OWN = "IP address or host name; to listen on all of this machine's: `any`."


def host(value: str) -> str:
    """An IP address or a DNS name, without a port, a scheme or blanks."""
    try:
        return str(ipaddress.ip_address(value))
    except ValueError:
        pass
    labels = value.rstrip(".").split(".")
    allowed = all(
        0 < len(label) <= HOST_LABEL_MAX_CHARS
        and all(c.isascii() and (c.isalnum() or c in "-_") for c in label)
        for label in labels
    )
    if not allowed or len(value) > HOST_MAX_CHARS or labels[-1].isdigit():
        raise ValueError("not an IP address or a host name (write the port under `port`)")
    return value


def _everywhere(value: str) -> str:
    """`any`: all addresses of this machine, of both kinds where it has both."""
    if value.lower() != "any":
        return value
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::", 0))
    except OSError:
        return "0.0.0.0"  # noqa: S104 - as somebody has asked
    return "::"


def absolute(value: Path) -> Path:
    """Refuses a path that depends on where the node was started."""
    if not value.is_absolute():
        raise ValueError("not an absolute path")
    return value


def _upper(value: Any) -> Any:
    return value.upper() if isinstance(value, str) else value


def is_wildcard(host: str) -> bool:
    """True for 0.0.0.0 and ::, which mean "listen everywhere" and cannot be told to others."""
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return False


def is_loopback(host: str) -> bool:
    """Whether only this machine reaches it."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


Host = Annotated[str, AfterValidator(host)]
Own = Annotated[str, AfterValidator(_everywhere), AfterValidator(host)]
Port = Annotated[int, Field(ge=1, le=65535)]
Name = Annotated[str, Field(pattern=r"^[A-Za-z0-9_-]{1,64}$")]
File = Annotated[Path, Field(strict=False), AfterValidator(absolute)]
# YAML reads 1.2 as a number, and people write names in either case.
Version = Annotated[Literal["1.2", "1.3"], BeforeValidator(str)]
SecurityProtocol = Annotated[
    Literal["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"], BeforeValidator(_upper)
]
Mechanism = Annotated[
    Literal["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"], BeforeValidator(_upper)
]
MappingRule = Annotated[str, Field(pattern=r"^(DEFAULT|RULE:.+/.*/[LU]?)$")]


class Model(BaseModel):
    """What all tables share: no unknown keys, no silent conversions, never changed once loaded."""

    model_config = ConfigDict(extra="forbid", strict=True, frozen=True, validate_default=False)


class HostPort(Model):
    """Where another node is reached."""

    host: Host = Field(description="IP address or host name.")
    port: Port = Field(default=DEFAULT_RPC_PORT, description="TCP port.")

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class Address(Model):
    """Where this node listens or is reached."""

    address: Own = Field(description=OWN)
    port: Port = Field(description="TCP port.")


class HttpListener(Address):
    """Where this node serves HTTP."""

    tls: bool = Field(default=False, description="HTTPS, with the certificate of `tls`.")
    allowed_hosts: list[Host] = Field(
        default=[],
        max_length=100,
        description="Further DNS names under which browsers may reach this port without a login. "
        "IP addresses and the node's own names are always allowed.",
    )


class AdminListener(HttpListener):
    """Where the admin API listens, and what it asks of who calls."""

    login: bool = Field(
        default=False,
        description="Callers log in as a user of the cluster (HTTP Basic), and access rules for "
        "the cluster decide what they may do. Commands on the node's own machine need no user.",
    )
    metrics_login: bool = Field(
        default=False, description="The metrics ask for a login, too, where `login` is true."
    )


class RegistryListener(HttpListener):
    """Where the schema registry listens, and what it asks of who calls."""

    login: bool = Field(
        default=False,
        description="Callers log in as a user of the cluster (HTTP Basic or a token), and access "
        "rules for subjects decide what they may do.",
    )


class ProxyListener(HttpListener):
    """Where the HTTP proxy listens, what it asks of who calls, and how much it serves."""

    login: bool = Field(
        default=False,
        description="Callers log in as a user of the cluster (HTTP Basic or a token), and access "
        "rules decide what they may do, as for Kafka clients.",
    )
    public_url: str | None = Field(
        default=None,
        pattern=r"^https?://[^\s/]+(/\S*)?$",
        description="Where clients reach the proxy, for links in answers: "
        "`https://events.example.com`. Empty: the address that each client used.",
    )
    allow_origins: list[str] = Field(
        default=[],
        max_length=100,
        description="Pages of these sites may use the proxy from a browser: "
        "`https://shop.example.com`, or `*`. Pages of its own address always may.",
    )
    consumers_max: int = Field(
        default=1_000, ge=0, le=100_000, description="Consumers that this node keeps for clients."
    )
    consumer_idle_s: int = Field(
        default=300,
        ge=1,
        le=86_400,
        description="A consumer that its client does not use for so many seconds ends, and leaves "
        "its group.",
    )
    streams_max: int = Field(
        default=1_000, ge=0, le=100_000, description="Event streams that are open at once."
    )
    requests_per_s: int | None = Field(
        default=None,
        ge=1,
        le=1_000_000,
        description="Requests that a user, or without logins an address, may send to this node in "
        "a second. Empty: any number.",
    )


class OpenId(Model):
    """The console as a client of the identity provider (OpenID Connect)."""

    client_id: str = Field(min_length=1, description="How the provider knows this console.")
    client_secret_file: str | None = Field(
        default=None,
        pattern=r"^/.+$",
        description="File with its secret; none: a public client, which has PKCE alone.",
    )
    scopes: list[str] = Field(
        default=["profile"], max_length=20, description="What it asks for besides `openid`."
    )
    name: str = Field(
        default="your company",
        min_length=1,
        max_length=60,
        description="What the button says: Sign in with …",
    )


class ConsoleListener(HttpListener):
    """Where the web console listens, what it asks of who comes, and what it lets them do."""

    login: bool = Field(
        default=False,
        description="People sign in as a user of the cluster, and access rules decide what they "
        "see and may do.",
    )
    mode: Literal["full", "read_only", "no_payloads"] = Field(
        default="full",
        description="`read_only`: nothing can be changed here. `no_payloads`: records are not "
        "shown either.",
    )
    anonymous: bool = Field(
        default=False,
        description="Without `login`, people on other machines may do everything. Otherwise they "
        "see no records and change nothing.",
    )
    public_url: str | None = Field(
        default=None,
        pattern=r"^https?://[^\s/?#]+/?$",
        description="The console's address behind a reverse proxy: `https://console.example.com`. "
        "OpenID sign-in returns there, and with `https` cookies are marked Secure.",
    )
    openid: OpenId | None = Field(
        default=None,
        description="People may also sign in with the identity provider of `token_login`. Its "
        "`audience` must name `client_id`.",
    )
    masks: dict[str, list[str]] = Field(
        default_factory=dict,
        max_length=100,
        description="Fields that nobody sees here, by topic, where `*` stands for anything: "
        "`{payments*: [value.card.number, header.token, key]}`. They cannot be searched either.",
    )
    label: str | None = Field(
        default=None,
        min_length=1,
        max_length=40,
        description="The cluster's name in the console: `production`.",
    )
    colour: Literal["grey", "blue", "green", "amber", "red", "violet"] = Field(
        default="grey", description="The colour of its band, to tell clusters apart."
    )

    def is_https(self) -> bool:
        """Return whether browsers connect with TLS, directly or through a reverse proxy."""
        return self.tls or (self.public_url or "").startswith("https://")


class Listener(Model):
    """A named Kafka listener. Names pair a listener with the address that clients are told."""

    name: Name = Field(default="internal", description="Listener name: letters, digits, _ and -.")
    address: Own = Field(description=OWN)
    port: Port = Field(default=DEFAULT_KAFKA_PORT, description="TCP port.")


class KafkaListener(Listener):
    """A Kafka listener, and what it asks of who connects."""

    security_protocol: SecurityProtocol = Field(
        default="PLAINTEXT",
        description="What clients set as `security.protocol`: SSL encrypts, SASL asks for a login. "
        "SSL and SASL_SSL need the files of `tls`.",
    )
    sasl_mechanisms: list[Mechanism] = Field(
        default=[],
        max_length=4,
        description="The ways to log in. Empty: all that keep the secret, which PLAIN and "
        "OAUTHBEARER do under SSL only.",
    )
    client_certificates: Literal["none", "requested", "required"] = Field(
        default="none",
        description="Whether clients show a certificate, signed by `tls.ca` (Kafka's "
        "`ssl.client.auth`). Without SASL its subject is the user's name: `User:CN=ann,O=Acme`.",
    )

    def is_encrypted(self) -> bool:
        """Whether clients connect by TLS."""
        return self.security_protocol in ("SSL", "SASL_SSL")

    def mechanisms(self, *, tokens: bool = False) -> list[str]:
        """The ways to log in; none where nobody has to. `tokens`: whether there is a provider."""
        if not self.security_protocol.startswith("SASL"):
            return []
        plain = ["PLAIN", *(["OAUTHBEARER"] if tokens else [])] if self.is_encrypted() else []
        return [*self.sasl_mechanisms] or ["SCRAM-SHA-256", "SCRAM-SHA-512", *plain]


class TlsFiles(Model):
    """Files for encrypted connections, all PEM. What changes in them counts within seconds."""

    certificate: File = Field(
        description="The certificate of this node, and behind it those between it and its "
        "authority. It must name every address that clients connect to."
    )
    key: File = Field(description="The certificate's private key, without a password.")
    ca: File | None = Field(
        default=None, description="The authorities whose client certificates are trusted."
    )
    min_version: Version = Field(default="1.2", description="The oldest version of TLS spoken.")
    principal_mapping_rules: list[MappingRule] = Field(
        default=[],
        max_length=100,
        description="What makes a user of a client certificate's subject, as Kafka's "
        "`ssl.principal.mapping.rules`: `RULE:^CN=(.*?),.*$/$1/L`, `DEFAULT`. The first that fits "
        "counts; where none does, the client is refused. Empty: the subject is the user.",
    )


class TokenLogin(Model):
    """An identity provider (OAuth 2, OpenID Connect), whose tokens log users in."""

    keys: str = Field(
        pattern=r"^(https?://\S+|/.+)$",
        description="Its public keys (a JWK set): URL or file. Read anew each hour, and when a "
        "token comes whose key is not known.",
    )
    issuer: str = Field(min_length=1, description="What a token must say under `iss`.")
    audience: list[str] = Field(
        min_length=1, max_length=100, description="One of these must be in a token's `aud`."
    )
    user_claim: str = Field(
        default="sub", min_length=1, description="The claim that names the user."
    )
    groups_claim: str | None = Field(
        default=None,
        min_length=1,
        description="The claim that names the user's groups, for which rules can be written.",
    )
    clock_skew_s: int = Field(
        default=30, ge=0, le=3600, description="How many seconds clocks may differ."
    )
