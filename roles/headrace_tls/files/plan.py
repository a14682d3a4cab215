"""Decide which TLS files each node gets. JSON on stdin and stdout; never prints a private key."""

import datetime as dt
import json
import sys
from base64 import b64decode
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import chains
from authority import renewal_reason
from chains import CertificateError
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

EXPIRY_WARNING = dt.timedelta(days=14)
DAMAGED = "has a PEM block that is incomplete, indented or lacks its line breaks"
REQUEST = "request-certificates.yml writes a signing request"


class Node:
    """The facts of a node, from the plugin headrace_facts."""

    def __init__(self, facts: dict[str, Any]) -> None:
        self.files = {name: b64decode(text) for name, text in facts["certificates"].items()}
        self.is_running = facts["service"]["state"] == "active"
        config = facts["config"] if self.is_running else {}
        # The file can be damaged after the broker has read it.
        is_valid = config.get("is_valid", True)
        self.uses_list = bool(
            config.get("lists_certificates") if is_valid else self.files["nodes.crt"]
        )
        self.chain = chains.parse(self.files["node.crt"])
        self.listed = set(chains.parse(self.files["nodes.crt"]))
        self.address = config.get("rpc_address")
        members = facts["cluster"]["members"] if self.files["nodes.crt"] else []
        self.members = {member["rpc_address"] for member in members}

    def text(self, name: str) -> str:
        return self.files.get(name, b"").decode(errors="replace")

    def names(self, wanted: list[str]) -> list[str]:
        """Add the address at which peers verify the node until it restarts."""
        current = self.address
        is_used = current and self.chain and not chains.missing_names(self.chain[0], [current])
        return list(dict.fromkeys([*wanted, *([str(current)] if is_used else [])]))

    def key_file(self, certificate: x509.Certificate) -> str | None:
        for name in filter(self.files.get, ("node.key", "next.key")):
            if x509.load_pem_x509_csr(self.files[name]).public_key() == certificate.public_key():
                return name
        return None


@dataclass
class Plan:
    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    # The hosts that get a new certificate.
    changes: dict[str, dict[str, Any]] = field(default_factory=dict)
    # Why certificates with new keys cannot be installed yet.
    postponed: str = ""
    # The host, name and new content of each ca.crt and nodes.crt that is outdated.
    outdated: list[tuple[str, str, str]] = field(default_factory=list)
    is_running: bool = False
    has_unused_keys: bool = False


def plan_own(request: dict[str, Any], nodes: dict[str, Node]) -> Plan:
    """Plan for the CA whose key the control node has."""
    plan = Plan()
    for host, settings in request["hosts"].items():
        node = nodes[host]
        names = node.names(settings["names"])
        state = {"present": node.text("node.crt"), "request": node.text("node.key")}
        if reason := renewal_reason(request | settings | state | {"names": names, "node": True}):
            # Peers with a list of certificates would reject a new key.
            keeps_key = settings["keep_key"] or node.uses_list or not node.chain
            key = "node.key" if keeps_key and state["request"] else "next.key"
            plan.changes[host] = {"names": names, "reason": reason, "key": key}
    return plan


def plan_external(request: dict[str, Any], nodes: dict[str, Node]) -> Plan:
    """Plan for the certificates in a directory."""
    directory = Path(request["directory"])
    plan = Plan(is_running=any(node.is_running for node in nodes.values()))
    # Clients read this file as it is.
    bundle = chains.parse(request["ca"].encode()) if "BEGIN CERTIFICATE" in request["ca"] else []
    if not any(ca.issuer == ca.subject for ca in bundle) or not all(map(chains.is_ca, bundle)):
        return Plan([f"{directory}/ca.crt must hold the root CA and only CAs, as PEM in UTF-8"])
    for host in request["hosts"]:
        file = directory / f"{host}.crt"
        try:
            _plan_host(plan, file, bundle, request, nodes)
        except CertificateError as problem:
            plan.problems.append(f"{file} {problem}")
    for host, node in nodes.items():
        is_trusted = any(chains.is_issuer(ca, own) for ca in bundle for own in node.chain)
        if node.is_running and node.chain and not is_trusted and not request["replace_ca"]:
            advice = "keep that CA in the file until all certificates are replaced"
            plan.problems.append(f"{directory}/ca.crt lacks the current CA of {host}; {advice}")
    _plan_trust(plan, bundle, request, nodes)
    if plan.changes and (absent := _absent(request, nodes)):
        plan.warnings.append(f"run site.yml again once these nodes can get the new keys: {absent}")
    waiting = ", ".join(
        host
        for host, settings in request["hosts"].items()
        if settings["renew"] and nodes[host].text("next.key") and host not in plan.changes
    )
    if waiting and not (plan.problems or plan.postponed):
        advice = "add it, or exclude the host with --limit"
        plan.problems.append(f"{directory} has no answer to the request of {waiting}; {advice}")
    return plan


def _plan_host(
    plan: Plan,
    file: Path,
    bundle: list[x509.Certificate],
    request: dict[str, Any],
    nodes: dict[str, Node],
) -> None:
    host, node = file.stem, nodes[file.stem]
    if not file.is_file():
        raise CertificateError(f"does not exist; {REQUEST}")
    if not (certificates := chains.parse(file.read_bytes())):
        raise CertificateError(chains.UNREADABLE)
    chain = chains.verify(certificates + bundle, [ca for ca in bundle if ca.issuer == ca.subject])
    names = node.names(request["hosts"][host]["names"])
    if missing := chains.missing_names(chain[0], names):
        raise CertificateError(f"lacks the alternative names {', '.join(missing)}; {REQUEST}")
    key = node.key_file(chain[0]) or _check_supplied_key(file, request["keys"].get(host), chain[0])
    end = min(certificate.not_valid_after_utc for certificate in chain)
    if end < dt.datetime.now(dt.UTC) + EXPIRY_WARNING:
        plan.warnings.append(f"{file} or its CA expires on {end}")
    if chain[:-1] == node.chain and key == "node.key":
        return
    is_same_issuer = bool(node.chain) and chain[0].issuer == node.chain[0].issuer
    is_older = is_same_issuer and chain[0].not_valid_before_utc < node.chain[0].not_valid_before_utc
    if is_older and not request["allow_older"]:
        advice = "get the current files, or set headrace_tls_allow_older"
        raise CertificateError(f"is older than the installed certificate; {advice}")
    if obstacle := _obstacle(request, nodes, node, is_known=is_same_issuer and key == "node.key"):
        plan.postponed = obstacle
        if missing := chains.missing_names(node.chain[0], names):
            raise CertificateError(f"is needed for {', '.join(missing)}, but {obstacle}")
        plan.warnings.append(f"{file} is not installed yet, because {obstacle}")
    else:
        change = {"names": names, "reason": f"{file} is new, and valid until {end}", "key": key}
        plan.changes[host] = change | {"certificate": chains.to_pem(chain[:-1])}


def _check_supplied_key(file: Path, pem: str | None, certificate: x509.Certificate) -> str:
    name = f"{file.stem}.key"
    if pem is None:
        raise CertificateError(f"matches no key on the host, and there is no {name}; {REQUEST}")
    # Brokers normalize the file in the same way.
    normalized = chains.to_ascii(b64decode(pem))
    try:
        key = load_pem_private_key(normalized, password=None)
    except (TypeError, ValueError):
        raise CertificateError(f"needs {name} as PEM without a passphrase, in UTF-8") from None
    if not chains.is_strict_pem(normalized.decode()):
        raise CertificateError(f"cannot be used, because {name} {DAMAGED}")
    if key.public_key() != certificate.public_key():
        raise CertificateError(f"does not match {name}")
    return "supplied"


def _obstacle(
    request: dict[str, Any], nodes: dict[str, Node], node: Node, *, is_known: bool
) -> str:
    """Return why some peer would reject the new certificate of a node that has a working one."""
    if not node.chain or node.key_file(node.chain[0]) != "node.key":
        return ""
    if any(peer.is_running and peer.chain and not peer.uses_list for peer in nodes.values()):
        return "site.yml must first restart all nodes with tls.node_certificates"
    if not is_known and (absent := _absent(request, nodes)):
        return f"these nodes are unreachable or not in the inventory: {absent}"
    return ""


def _absent(request: dict[str, Any], nodes: dict[str, Node]) -> str:
    """Return the hosts and cluster members whose files this run cannot change."""
    members = {address for node in nodes.values() for address in node.members}
    members -= {*request["addresses"], *(node.address for node in nodes.values())}
    return ", ".join(sorted(members | (set(request["group"]) - nodes.keys())))


def _is_suspect(host: str, nodes: dict[str, Node]) -> bool:
    """Return whether a host has lost its certificate, or has one that all its peers dropped."""
    node = nodes[host]
    if not node.chain:
        return node.uses_list
    lists = [peer.listed for peer in nodes.values() if peer.listed and peer is not node]
    return bool(lists) and not any(node.chain[0] in listed for listed in lists)


def _plan_trust(
    plan: Plan, bundle: list[x509.Certificate], request: dict[str, Any], nodes: dict[str, Node]
) -> None:
    """Decide which certificates the nodes accept from each other."""
    suspects = [host for host in nodes if host not in request["hosts"] and _is_suspect(host, nodes)]
    for host in suspects:
        plan.warnings.append(
            f"the certificate on {host} is damaged or no longer trusted; replaced keys stay "
            "trusted until a run includes that host"
        )
    used = {node.chain[0] for host, node in nodes.items() if node.chain and host not in suspects}
    used |= {chains.parse(change["certificate"].encode())[0] for change in plan.changes.values()}
    lists = [node.listed for node in nodes.values() if node.listed]
    plan.has_unused_keys = any(listed - used for listed in lists)
    # A host that was absent must not spread a key that the others have dropped.
    common = set.intersection(*lists) if lists else set()
    prunes = request["prune"] and not suspects and not _absent(request, nodes)
    for host, node in nodes.items():
        listed = used if prunes else used | common | node.listed
        ordered = sorted(listed, key=lambda certificate: certificate.signature)
        for name, text in (
            ("ca.crt", chains.to_pem(bundle)),
            ("nodes.crt", chains.to_pem(ordered)),
        ):
            if node.text(name) != text and (node.chain or host in request["hosts"]):
                plan.outdated.append((host, name, text))


def main() -> None:
    request = json.load(sys.stdin)
    request["ca"] = b64decode(request["ca"]).decode(errors="replace")
    nodes = {host: Node(facts) for host, facts in request["states"].items()}
    plan = (plan_external if request["external"] else plan_own)(request, nodes)
    if "-----" in request["ca"] and not chains.is_strict_pem(request["ca"]):
        plan.problems.append(f"{request['directory']}/ca.crt {DAMAGED}")
    json.dump(vars(plan), sys.stdout)


if __name__ == "__main__":
    main()
