"""Print the certificate of a server that is not a broker. Runs on the Ansible control node.

Reads the parameters of `authority.py sign` as JSON. With "file" instead of the CA's key, checks
the certificate that another CA has issued.
"""

import json
import sys
from pathlib import Path
from typing import Any

import authority
import chains
from cryptography import x509


def check(params: dict[str, Any]) -> str:
    """Return the chain in PEM. Raises CertificateError."""
    file = Path(params["file"])
    request = file.with_suffix(".csr")
    advice = f"have {request} signed, and rerun the playbook"
    certificates = chains.parse(file.read_bytes()) if file.exists() else []
    if file.exists() and not certificates:
        raise chains.CertificateError(chains.UNREADABLE)
    key = x509.load_pem_x509_csr(params["request"].encode()).public_key()
    own = next((each for each in certificates if each.public_key() == key), None)
    if own is None or chains.missing_names(own, params["names"]):
        request.parent.mkdir(exist_ok=True)
        request.write_text(params["request"], encoding="ascii")
        names = ", ".join(params["names"])
        raise chains.CertificateError(f"must certify this host's key for {names}; {advice}")
    return chains.to_pem(chains.verify(certificates, chains.parse(params["ca"].encode())))


def main() -> None:
    params = json.load(sys.stdin) | {"server": True}
    if not params["file"]:
        sys.stdout.write(authority.sign(params)["certificate"])
        return
    try:
        sys.stdout.write(check(params))
    except chains.CertificateError as error:
        sys.exit(f"{params['file']} {error}")


if __name__ == "__main__":
    main()
