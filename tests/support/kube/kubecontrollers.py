"""Test doubles for Argo CD and cert-manager, whose images the test cluster cannot pull."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from support.kube.kubecluster import KubeCluster, poll, run

if TYPE_CHECKING:
    from pathlib import Path

# From Argo CD's Helm guide. It cannot tell an install from an upgrade, and ignores other hooks.
ARGO_PHASES = {
    "pre-install": "PreSync",
    "pre-upgrade": "PreSync",
    "": "Sync",
    "post-install": "PostSync",
    "post-upgrade": "PostSync",
}
ANY_OBJECT = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
CERTIFICATE_CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "certificates.cert-manager.io"},
    "spec": {
        "group": "cert-manager.io",
        "scope": "Namespaced",
        "names": {"plural": "certificates", "kind": "Certificate"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": ANY_OBJECT}],
    },
}


def argo_phase(cluster: KubeCluster, manifests: list[dict[str, Any]], phase: str) -> str:
    """Apply the manifests of one sync phase. Return the log of its job, which must succeed."""

    def annotation(manifest: dict[str, Any], key: str) -> str:
        return (manifest["metadata"].get("annotations") or {}).get(f"helm.sh/{key}", "")

    selected = [
        manifest
        for manifest in sorted(manifests, key=lambda m: int(annotation(m, "hook-weight") or 0))
        if phase in map(ARGO_PHASES.get, annotation(manifest, "hook").split(","))
    ]
    cluster.apply(*selected)
    if phase == "Sync":
        return ""
    job = f"job/{selected[-1]['metadata']['name']}"
    conditions = poll(lambda: cluster.get(job)["status"].get("conditions"), f"the end of {job}")
    log = cluster.kubectl("logs", job)
    assert conditions[0]["type"] in {"SuccessCriteriaMet", "Complete"}, log
    cluster.delete(*selected)
    return log


def install_certificate_api(cluster: KubeCluster) -> None:
    cluster.apply(CERTIFICATE_CRD)
    poll(lambda: "cert-manager.io/v1" in cluster.kubectl("api-versions"), "the Certificate API")
    cluster.kubectl("create", "role", "issue", "--verb=*", "--resource=certificates")
    cluster.kubectl("create", "rolebinding", "issue", "--role=issue", "--user=tenant")


def issue_certificate(cluster: KubeCluster, spec: dict[str, Any], directory: Path) -> Path:
    """Create the Secret that a Certificate's `spec` requests, self-signed. Return the CA file."""
    kinds = {"dnsNames": "DNS", "ipAddresses": "IP", "uris": "URI"}
    names = ",".join(f"{kind}:{name}" for key, kind in kinds.items() for name in spec.get(key, []))
    key, certificate = directory / "tls.key", directory / "tls.crt"
    run(
        *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "90"),
        *("-subj", "/CN=headrace", "-addext", f"subjectAltName={names}"),
        *("-addext", "basicConstraints=CA:FALSE", "-keyout", key, "-out", certificate),
    )
    files = [f"--from-file={source}" for source in (key, certificate, f"ca.crt={certificate}")]
    cluster.kubectl("create", "secret", "generic", spec["secretName"], *files)
    return certificate
