"""A cluster with a company's PKI and two networks. The tests run in file order."""

from __future__ import annotations

import json
import shutil
import socket
import ssl
from contextlib import ExitStack, contextmanager, suppress

import pytest
import yaml
from cryptography import x509

from headrace_infra.local import podman

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad
from support.hosts import playbooks
from support.hosts.playbooks import ROOT
from support.inputs.companypki import Pki

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(4800)]
INVENTORY = ROOT / "inventories/molecule/hosts.yml"
SETTINGS = f"--inventory={ROOT}/molecule/company/inventory"
HOSTS = yaml.safe_load(INVENTORY.read_text())["all"]["children"]["headrace"]["hosts"]
FIRST, SECOND, LAST = HOSTS
PRIVATE = INVENTORY.with_name("private")
CERTIFICATES, PKI = PRIVATE / "certificates", Pki(ROOT / "build/company-pki")
RATE, RPC_PORT = 20, 33145
# Installs version 1 of a package, and offers version 2, which needs a reboot, and a newer Headrace.
UPDATES = r"""
mkdir -p /srv/updates/tree/DEBIAN && cd /srv/updates
build() {
  printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: -\nDescription: -\n' $1 $2 |
    tee tree/DEBIAN/control >>Packages
  dpkg-deb --build tree $1$2.deb
  printf 'Filename: ./%s\nSize: %s\n' $1$2.deb $(stat -c %s $1$2.deb) >>Packages
  printf 'SHA256: %.64s\n\n' "$(sha256sum $1$2.deb)" >>Packages
}
rm -f Packages tree/DEBIAN/* /etc/apt/sources.list.d/*
build headrace 99 && build fix 1 && dpkg --install fix1.deb
printf '#!/bin/sh\ntouch /run/reboot-required\n' >tree/DEBIAN/postinst
chmod 755 tree/DEBIAN/postinst && build fix 2
echo 'deb [trusted=yes] file:/srv/updates ./' >/etc/apt/sources.list
"""


def play(name, *options, **variables):
    return playbooks.play(name, INVENTORY, SETTINGS, *options, "-e", json.dumps(variables))


def run(host, command):
    return podman.exec_in(host, ["sh", "-ec", command])


def everywhere(command):
    return [run(host, command) for host in HOSTS]


def names(host):
    return "IP:{headrace_advertised_address},IP:{headrace_replication_address}".format(
        **HOSTS[host]
    )


def served_keys():
    addresses = [(host["headrace_advertised_address"], 9093) for host in HOSTS.values()]
    pems = [ssl.get_server_certificate(address, timeout=30).encode() for address in addresses]
    return {x509.load_pem_x509_certificate(pem).public_key().public_numbers() for pem in pems}


def is_refused_on_the_rpc_port(stem):
    count = "journalctl -u headrace | grep -c 'not in tls.node_certificates' || true"
    before, address = run(FIRST, count), HOSTS[FIRST]["headrace_replication_address"]
    context = ssl.create_default_context(cafile=PKI.root)
    context.load_cert_chain(f"{stem}.crt", f"{stem}.key")
    with (
        socket.create_connection((address, RPC_PORT), 3) as plain,
        context.wrap_socket(plain, server_hostname=address) as connection,
        suppress(OSError),
    ):
        connection.recv(1)
    return run(FIRST, count) != before


@pytest.fixture(scope="module")
def app(tmp_path_factory):
    """Return the path of a client's certificate and key. It even has a node's addresses."""
    stem = tmp_path_factory.mktemp("client") / "app"
    PKI.answer(PKI.request(stem, names(SECOND)))
    return stem


@contextmanager
def load(app, files=("client", "client.backend"), **overrides):
    """Produce through each listener, with the generated client files."""
    identity = {"ssl.certificate.location": f"{app}.crt", "ssl.key.location": f"{app}.key"}
    loads = []
    with ExitStack() as stack:
        for name in files:
            lines = (PRIVATE / f"{name}.properties").read_text().splitlines()
            config = dict(line.split("=", 1) for line in lines if not line.startswith("#"))
            topic = run(FIRST, "date +load-%s%N").strip()
            run(FIRST, f"headrace topic create {topic} --partitions 3")
            config |= identity | overrides
            loads.append(stack.enter_context(SteadyLoad("", topic, RATE, **config)))
            loads[-1].wait_for(RATE)
        yield
        for steady in loads:
            steady.wait_for(RATE)
    for steady in loads:
        steady.check()


def test_replication_has_its_own_network_and_refuses_a_client_certificate(app):
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((HOSTS[FIRST]["headrace_advertised_address"], RPC_PORT), 30)
    eventually(lambda: is_refused_on_the_rpc_port(app), "the client is refused")
    assert not list(INVENTORY.parent.rglob("*.key"))


def test_keys_rotate_under_load_and_the_old_ones_are_refused(app, tmp_path):
    before, pids = served_keys(), everywhere("systemctl show -p MainPID headrace")
    for file in ("node.crt", "node.key"):
        (tmp_path / file).write_text(run(SECOND, f"cat /etc/headrace/tls/{file}"))
    assert not is_refused_on_the_rpc_port(tmp_path / "node")
    with load(app):
        play("request-certificates.yml").must_pass()
        PKI.answer_all(CERTIFICATES)
        PKI.answer(CERTIFICATES / f"{LAST}.csr", extendedKeyUsage="serverAuth")
        refused = play("site.yml").must_fail()
        assert f"{LAST}.crt needs the extended key usages" in refused.one_line
        assert set(refused.changed.values()) == {0}

        PKI.answer_all(CERTIFICATES)
        preview = play("rotate-certificates.yml", "--check", "--diff").must_pass()
        assert preview.one_line.count("new certificate and key") == len(HOSTS)
        step = "Install the node's certificate and key"
        playbooks.play_until(step, "rotate-certificates.yml", INVENTORY, SETTINGS)
        play("rotate-certificates.yml").must_pass()
    assert not served_keys() & before
    assert everywhere("systemctl show -p MainPID headrace") == pids
    eventually(lambda: is_refused_on_the_rpc_port(tmp_path / "node"), "the old key is refused")


def test_patching_reboots_every_host_without_a_failed_produce(app, tmp_path):
    everywhere(f"{UPDATES}\ntouch /run/same-boot")
    version, log, hooks = everywhere("dpkg-query --show headrace"), tmp_path / "log", {}
    for when in ("before", "after"):
        command = f"echo {when} {{{{ inventory_hostname }}}} >>{log}"
        task = {"shell": command, "delegate_to": "localhost", "become": False}
        (tmp_path / when).write_text(yaml.safe_dump([task]))
        hooks[f"headrace_roll_{when}_tasks"] = str(tmp_path / when)
    with load(app):
        play("roll-patch.yml", **hooks).must_pass()
    assert set(everywhere("test ! -e /run/same-boot; dpkg-query --show fix")) == {"fix\t2\n"}
    assert everywhere("dpkg-query --show headrace") == version
    words = log.read_text().split()
    assert words[::2] == ["before", "after"] * len(HOSTS)
    assert words[1::4] == words[3::4]
    assert set(words[1::4]) == set(HOSTS)


def test_a_running_cluster_adopts_the_second_network_and_supplied_keys(app):
    play("remove.yml", headrace_remove_confirm="molecule", headrace_remove_data=True).must_pass()
    own_ca = {"headrace_certificate_directory": ""}
    play("site.yml", **own_ca, headrace_listeners=[], headrace_replication_address="").must_pass()
    for host in HOSTS:
        PKI.answer(PKI.request(CERTIFICATES / host, names(host), "rsa:2048"))
    vault = playbooks.encrypt(PRIVATE, *CERTIFICATES.glob("*.key"))
    both = CERTIFICATES / "ca.crt"
    both.write_text(PKI.root.read_text() + (PRIVATE / "ca.crt").read_text())
    with load(app, ["client"], **{"ssl.ca.location": str(both)}):
        play("site.yml", **own_ca).must_pass()
        assert "PRIVATE KEY" not in play("site.yml", vault, "--diff", "-v").must_pass().text
    shutil.copy(PKI.root, both)
    with load(app):
        play("rotate-certificates.yml", vault).must_pass()
