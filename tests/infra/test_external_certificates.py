"""How the headrace_tls role checks and introduces certificates that were issued elsewhere."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from base64 import b64encode

import pytest

from support.hosts.ansibleplugins import load
from support.hosts.playbooks import ROOT
from support.inputs.companypki import Pki

SCRIPT = ROOT / "roles/headrace_tls/files/plan.py"
NAMES = "IP:10.0.0.1,DNS:*.example.com"
WITH_LIST = "headrace: {tls: {node_certificates: /nodes.crt}}"


@pytest.fixture
def pki(tmp_path):
    return Pki(tmp_path / "pki")


def encode(text):
    return b64encode(text.encode()).decode()


def state(running=None, members=(), **files):
    """Return a node's facts. `running` is the configuration of its broker, if that runs."""
    files = {"node_crt": "", "nodes_crt": ""} | files
    return {
        "certificates": {name.replace("_", "."): encode(text) for name, text in files.items()},
        "service": {"state": "inactive" if running is None else "active"},
        "config": load("plugin_utils.node_config").summarize(running or ""),
        "cluster": {"members": [{"rpc_address": address} for address in members]},
    }


def plan(pki, **changes):
    directory = pki.directory.parent
    request = {
        "hosts": {"a": {"names": ["10.0.0.1", "A.example.com"], "renew": True, "keep_key": False}},
        "keys": {file.stem: encode(file.read_text()) for file in directory.glob("*.key")},
        "states": {"a": state()},
        "group": ["a"],
        "external": True,
        "directory": str(directory),
        "ca": encode(pki.root.read_text()),
        "replace_ca": False,
        "prune": False,
        "addresses": ["10.0.0.1"],
        "allow_older": False,
    }
    command = [sys.executable, "-B", SCRIPT]
    return json.loads(
        subprocess.check_output(command, input=json.dumps(request | changes).encode())
    )


def leaf(chain):
    return "".join(chain.partition("-----END CERTIFICATE-----\n")[:2])


def running_node(pki, name):
    request = pki.request(pki.directory / name, NAMES)
    chain = pki.answer(request).read_text()
    return {"running": WITH_LIST, "node_crt": chain, "node_key": request.read_text()}


def test_a_chain_is_accepted_as_people_save_it(pki, tmp_path):
    file = pki.answer(pki.request(tmp_path / "a", NAMES, "rsa:2048"))
    chain, root = file.read_text(), pki.root.read_text()
    pki.openssl(f"crl2pkcs7 -nocrl -certfile {file} -outform DER -out chain.p7b")
    for content in (
        chain.replace("\n", "\r\n").encode("utf-8-sig"),
        chain.encode("utf-16"),
        f"Bag Attributes\n{root}{chain.removeprefix(leaf(chain))}{leaf(chain)}".encode(),
        pki.openssl(f"crl2pkcs7 -nocrl -certfile {file}").encode(),
        (pki.directory / "chain.p7b").read_bytes(),
    ):
        file.write_bytes(content)
        assert plan(pki)["changes"]["a"]["certificate"] == chain


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-32"])
def test_a_file_in_another_encoding_must_be_saved_again(pki, tmp_path, encoding):
    file = pki.answer(pki.request(tmp_path / "a", NAMES))
    file.write_bytes(file.read_text().encode(encoding))
    (problem,) = plan(pki)["problems"]
    assert "save PEM as UTF-8" in problem


@pytest.mark.parametrize(
    ("issuing", "answer", "message"),
    [
        ({}, {"options": "-days 0"}, "a.crt is valid only from"),
        ({}, {"options": "-sha1"}, "does not verify"),
        ({}, {"extendedKeyUsage": "serverAuth"}, "a.crt needs the extended key usages"),
        ({}, {"extendedKeyUsage": "clientAuth"}, "a.crt needs the extended key usages"),
        ({}, {"keyUsage": "keyEncipherment"}, "needs the key usage digitalSignature"),
        ({}, {"subjectAltName": "DNS:10.0.0.1,DNS:a.example.com"}, "names 10.0.0.1;"),
        ({}, {"subjectAltName": ""}, "names 10.0.0.1, A.example.com;"),
        ({}, {"basicConstraints": "CA:true"}, "one certificate that is not a CA"),
        ({"extendedKeyUsage": "serverAuth"}, {}, "CN=issuing, which needs the extended key usages"),
        ({"nameConstraints": "permitted;DNS:example.org"}, {}, "does not verify"),
        ({"nameConstraints": "permitted;dirName:name\n[name]\nCN=a"}, {}, "directoryName"),
    ],
)
def test_a_certificate_that_peers_would_reject_is_refused(tmp_path, issuing, answer, message):
    pki = Pki(tmp_path / "pki", **issuing)
    pki.answer(pki.request(tmp_path / "a", NAMES), **answer)
    (problem,) = plan(pki)["problems"]
    assert message in problem


def test_files_that_do_not_belong_together_are_refused(pki, tmp_path):
    def problems(**changes):
        return " ".join(plan(pki, **changes)["problems"])

    assert "a.crt does not exist" in problems()
    file, other = pki.answer(pki.request(tmp_path / "a", NAMES)), Pki(tmp_path / "other")
    assert "matches no key on the host" in problems(keys={})
    assert "does not verify" in problems(ca=encode(other.root.read_text()))
    assert "must hold the root" in problems(ca=encode((pki.directory / "issuing.crt").read_text()))
    assert "lacks the current CA of a" in problems(states={"a": state(**running_node(other, "a"))})
    request = pki.request(tmp_path / "a", NAMES, "rsa:1024")
    assert "does not match a.key" in problems()
    file.write_text(leaf(file.read_text()))
    assert "lacks its issuer CN=issuing" in problems()
    pki.answer(request)
    assert "at least 2048 bits" in problems()


def test_peers_trust_a_key_before_it_is_used_and_until_it_is_replaced(pki, tmp_path):
    a, b = running_node(pki, "a"), running_node(pki, "b")
    request = pki.request(tmp_path / "a", NAMES)
    new = pki.answer(request).read_text()
    leaves = [leaf(chain) for chain in (a["node_crt"], b["node_crt"], new)]

    def step(*, prune=False, **nodes):
        states = {name: state(**files) for name, files in nodes.items()}
        result = plan(pki, states=states, group=["a", "b"], prune=prune)
        files = {(host, name): text for host, name, text in result["outdated"]}
        listed = files.get(("a", "nodes.crt"), a["nodes_crt"])
        return bool(result["changes"]), [pem in listed for pem in leaves]

    a["nodes_crt"] = b["nodes_crt"] = leaves[0] + leaves[1]
    assert step(a=a) == (False, [True, True, False]), "b is unreachable"
    assert step(a=a, b=b | {"running": "headrace: {}"})[0] is False, "b has no list yet"
    assert step(a=a, b=b) == (True, [True, True, True])
    a["nodes_crt"] = b["nodes_crt"] = "".join(leaves)
    a |= {"node_crt": new, "node_key": request.read_text()}
    assert step(a=a, b=b) == step(a=a, prune=True) == (False, [True, True, True])
    stranger = {"members": ["10.0.0.9"]}
    assert step(a=a, b=b | stranger, prune=True)[1][0], "the key may be that member's"
    assert step(a=a, b=b | {"nodes_crt": leaves[1]})[1][0], "b's list may be outdated"
    assert step(a=a, b=b, prune=True) == (False, [False, True, True])


def test_a_rotation_needs_an_answer_that_is_newer_than_the_installed_certificate(pki, tmp_path):
    old = running_node(pki, "a")
    (tmp_path / "a.crt").write_text(old["node_crt"])
    assert "has no answer" in plan(pki, states={"a": state(**old, next_key="-")})["problems"][0]
    (pki.directory / "a.key").rename(tmp_path / "a.key")
    # Certificates have times in whole seconds.
    time.sleep(1.1)
    states = {"a": state(**running_node(pki, "a"))}
    assert "is older than" in plan(pki, states=states)["problems"][0]
    assert plan(pki, states=states, allow_older=True)["changes"]


def test_a_rotation_needs_an_answer_for_every_host(pki, tmp_path):
    a, b = running_node(pki, "a"), running_node(pki, "b")
    pki.answer(pki.request(tmp_path / "a", NAMES))
    (tmp_path / "b.crt").write_text(b["node_crt"])
    hosts = {host: {"names": [], "renew": True} for host in "ab"}
    result = plan(pki, hosts=hosts, states={"a": state(**a), "b": state(**b, next_key="-")})
    assert "no answer to the request of b;" in result["problems"][0]


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(lambda pem: pem.replace("\n", " "), id="one line"),
        pytest.param(lambda pem: pem + pem[:100], id="cut off"),
        pytest.param(lambda pem: pem.strip() + pem, id="joined"),
    ],
)
def test_files_that_openssl_cannot_read_are_refused(pki, tmp_path, damage):
    pki.answer(pki.request(tmp_path / "a", NAMES))
    root, key = pki.root.read_text(), (tmp_path / "a.key").read_text()
    for external in (True, False):
        result = plan(pki, ca=encode(damage(root)), external=external, hosts={})
        assert "ca.crt has a PEM block" in result["problems"][-1]
    assert "a.key has a PEM block" in plan(pki, keys={"a": encode(damage(key))})["problems"][0]
    root, key = (encode("\ufeff" + pem.replace("\n", "\r\n")) for pem in (root, key))
    assert plan(pki, ca=root, keys={"a": key})["problems"] == []


@pytest.mark.parametrize("fault", ["restored", "empty certificate", "invalid configuration"])
def test_a_damaged_host_outside_the_play_does_not_change_whom_peers_trust(pki, tmp_path, fault):
    a, b = running_node(pki, "a"), running_node(pki, "b")
    (tmp_path / "a.crt").write_text(a["node_crt"])
    trusted = a["nodes_crt"] = b["nodes_crt"] = leaf(a["node_crt"]) + leaf(b["node_crt"])
    old = running_node(pki, "old")
    b |= {
        "restored": old | {"nodes_crt": leaf(old["node_crt"])},
        "empty certificate": {"node_crt": ""},
        "invalid configuration": {"running": "x: ["},
    }[fault]
    result = plan(pki, states={"a": state(**a), "b": state(**b)}, group=["a", "b"], prune=True)
    files = {(host, name): text for host, name, text in result["outdated"]}
    assert sorted(files.get(("a", "nodes.crt"), trusted).split()) == sorted(trusted.split())
