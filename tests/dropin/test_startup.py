"""The steps of start scripts: formatting, init scripts and starting the broker."""

import contextlib
import os
import subprocess
import sys

import pytest
from confluent_kafka.admin import AdminClient

from headrace.dropin.main import main

from support.clients.records import eventually
from support.nodes.devcluster import ROOT
from support.nodes.freeport import free_port

# The image's fixed ports would collide outside a container.
PROGRAM = """
import pathlib, sys
from headrace.dropin import main, server, translate

translate.HTTP_PORTS = dict(admin={})
translate.DEFAULT_RPC_PORT = {}
server.SETUP_LISTENER["port"] = {}
server.INIT_SCRIPTS = pathlib.Path("init")
sys.exit(main.main(sys.argv[1:]))
"""


@pytest.fixture(autouse=True)
def container(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "broker"))
    monkeypatch.setenv("HEADRACE_CONFIG", str(tmp_path / "headrace.yaml"))
    (tmp_path / "init").mkdir()
    (tmp_path / "server.properties").write_text("log.dirs=data\n")


@pytest.fixture
def start():
    program = PROGRAM.format(free_port(), free_port(), free_port())
    return [sys.executable, "-c", program, "kafka-server-start.sh", "server.properties"]


@contextlib.contextmanager
def broker(command, directory):
    ready = directory / "headrace.ready"
    ready.unlink(missing_ok=True)
    with subprocess.Popen(command) as process:
        try:
            eventually(lambda: ready.exists() or process.poll() is not None, "the broker is ready")
            assert process.poll() is None
            yield
        finally:
            process.terminate()
    assert process.returncode == 0


def format_storage(*credentials):
    options = [f"--add-scram={credential}" for credential in credentials]
    return main(["kafka-storage", "format", "-t", "id", "-c", "server.properties", *options])


@pytest.mark.node
def test_users_topics_and_init_scripts(start, tmp_path, monkeypatch, capfd):
    monkeypatch.setenv("KAFKA_CREATE_TOPICS", "bad:1:1:nonsense,orders:3:2:compact")
    monkeypatch.setenv("KAFKA_AUTHORIZER_CLASS_NAME", "StandardAuthorizer")
    (tmp_path / "init/1.sh").write_text("echo one >>runs")
    (tmp_path / "init/1.sh").chmod(0o755)
    (tmp_path / "init/2.sh").write_text("echo two >>runs; echo super.users=User:ann >>*.properties")
    (tmp_path / "init/3.sql").touch()
    assert format_storage('SCRAM-SHA-512=[name="ann",password="top=secret"]') == 0
    address = f"127.0.0.1:{free_port()}"
    config = {
        "bootstrap.servers": address,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "ann",
        "sasl.password": "top=secret",
    }
    for _ in range(2):
        with broker([*start, "--override", f"listeners=SASL_PLAINTEXT://{address}"], tmp_path):
            assert len(AdminClient(config).list_topics(timeout=60).topics["orders"].partitions) == 3
        assert not (tmp_path / "data/headrace.users").exists()
    assert (tmp_path / "runs").read_text() == "one\ntwo\n"
    log = "".join(capfd.readouterr())
    assert "ignoring init/3.sql" in log
    assert "cannot create topic bad" in log
    assert "cannot create topic orders" not in log
    assert "top=secret" not in log


@pytest.mark.node
def test_failed_init_script_stops_every_start(start, tmp_path, capfd):
    (tmp_path / "init/1.sh").write_text("exit 7")
    for _ in range(2):
        assert subprocess.call(start, timeout=120) == 1
        assert "init/1.sh failed with exit status 7" in capfd.readouterr().err


def test_server_start_needs_its_file(capfd):
    assert main(["kafka-server-start", "absent.properties"]) == 2
    assert "absent.properties not found" in capfd.readouterr().err


def test_formatting_without_users_does_nothing(tmp_path, capfd):
    assert main(["kafka-storage.sh", "random-uuid"]) == 0
    assert len(capfd.readouterr().out.strip()) == 22
    assert format_storage() == 0
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize(
    ("credential", "message"),
    [
        ("PLAIN=[name=a,password=secret]", "expected SCRAM"),
        ("SCRAM-SHA-256=[name=a,password=top,secret]", "expected SCRAM"),
        ("SCRAM-SHA-256=[name=a,salt=b,saltedpassword=secret]", "saltedpassword is not supported"),
        ("SCRAM-SHA-256=[name=ann,password=secret]", "ann needs one password"),
    ],
)
def test_invalid_credentials(credential, message, capfd):
    assert format_storage("SCRAM-SHA-512=[name=ann,password=a]", credential) == 2
    errors = capfd.readouterr().err
    assert message in errors
    assert "secret" not in errors


def test_layer_has_the_entry_points(tmp_path):
    (tmp_path / "usr/bin").mkdir(parents=True)
    subprocess.check_call([ROOT / "packaging/image/dev/install", tmp_path])
    for path in ("entrypoint.sh", "run.sh", "opt/bitnami/kafka/config", "usr/bin/cub"):
        assert os.path.lexists(path)
    script = ". ./liblog.sh; info starting; kafka/setup.sh; kafka/entrypoint.sh echo started"
    output = subprocess.check_output(["bash", "-euc", script], cwd="opt/bitnami/scripts")
    assert output == b"started\n"
