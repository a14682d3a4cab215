"""The raw-protocol client against a broker double that misbehaves, the relay and the volume."""

import contextlib
import os
import socket
import socketserver
import struct
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import cloud_volume
import loads
from raw import wait_for

pytestmark = pytest.mark.integration
HOST = "127.0.0.1"
PRODUCE, FETCH, LIST_OFFSETS, METADATA = range(4)
BATCH_BYTES = 1024
# The start of a response for partition 0 of topic "t".
PARTITION = struct.pack(">ih1sii", 1, 1, b"t", 1, 0)


@pytest.fixture(scope="module", autouse=True)
def load_generator():
    loads.build()


@contextlib.contextmanager
def serving(handler):
    with socketserver.ThreadingTCPServer((HOST, 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def run_against(respond, **options):
    """Run the client. `respond` gets the API key and the port, and returns a response's body."""

    class Broker(socketserver.StreamRequestHandler):
        def handle(self):
            with contextlib.suppress(ConnectionError):
                while size := self.rfile.read(4):
                    request = self.rfile.read(int.from_bytes(size))
                    response = request[4:8] + respond(request[1], self.server.server_address[1])
                    self.wfile.write(len(response).to_bytes(4) + response)

    with serving(Broker) as port:
        return loads.raw(f"{HOST}:{port}", "t", bytes=BATCH_BYTES, **options)


def metadata(port, partitions):
    brokers = struct.pack(">4xiih9sihhi", 1, 0, 9, HOST.encode(), port, -1, -1, 0)
    topic = struct.pack(">ihh1sxi", 1, 0, 1, b"t", partitions)
    return brokers + topic + b"".join(struct.pack(">2xi12x", n) for n in range(partitions))


def run_client(acknowledged=(0, 1, 2), fetched=(0, 1, 2), produce_error=0, fetch_error=0):
    offsets = iter(acknowledged)

    def respond(key, port):
        if key == METADATA:
            return metadata(port, 1)
        if key == LIST_OFFSETS:
            return PARTITION + bytes(18)
        if key == PRODUCE:
            return PARTITION + struct.pack(">hq26x", produce_error, next(offsets))
        if key == FETCH:
            headers = (struct.pack(">qi", offset, BATCH_BYTES - 12) for offset in fetched)
            records = b"".join(header.ljust(BATCH_BYTES) for header in headers)
            return (
                bytes(10) + PARTITION + struct.pack(">h32xi", fetch_error, len(records)) + records
            )
        return bytes(6)

    return run_against(respond, batches=3, readers=2)


def run_requests(*responses, **options):
    """Produce to three partitions. Each response is a list of (partition, offset) pairs."""
    remaining = iter(responses)

    def topic(layout, entries):
        header = struct.pack(">ih1si", 1, 1, b"t", len(entries))
        return header + b"".join(struct.pack(layout, *entry) for entry in entries)

    def respond(key, port):
        if key == METADATA:
            return metadata(port, 3)
        if key == LIST_OFFSETS:
            return topic(">i18x", [(0,), (1,), (2,)])
        return topic(">i2xq22x", next(remaining)) + bytes(4) if key == PRODUCE else bytes(6)

    return run_against(respond, connections=1, per_request=2, **options)


def test_requests_rotate_through_the_partitions():
    stats = run_requests([(1, 0), (0, 0)], [(2, 0)], batches=1)
    assert (stats["bytes"], stats["latency"]["count"]) == (3 * BATCH_BYTES, 2)


def test_every_partition_of_a_request_must_be_acknowledged():
    with pytest.raises(RuntimeError, match="expected 2 partitions in the response, got 1"):
        run_requests([(0, 0)], [(2, 0)], batches=1)


def test_nothing_is_sent_or_counted_after_the_time_limit():
    assert run_requests(batches=1000, seconds=0)["bytes"] == 0


def test_the_client_counts_the_bytes_of_every_reader():
    assert run_client(acknowledged=(1, 0, 2))["bytes"] == 2 * 3 * BATCH_BYTES


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ({"produce_error": 6}, "Produce failed with error code 6"),
        ({"fetch_error": 1}, "Fetch failed with error code 1"),
        ({"acknowledged": (0, 1, 3)}, "expected offset 2, but 3"),
        ({"acknowledged": (0, 1, 1)}, "expected offset 2, but 1"),
        ({"fetched": (0, 2, 3)}, r"fetched \(3, "),
        ({"fetched": (0, 1, 2, 3)}, "more batches than were produced"),
    ],
)
def test_the_client_fails_on_a_wrong_response(fault, message):
    with pytest.raises(RuntimeError, match=message):
        run_client(**fault)


class LineSink(socketserver.StreamRequestHandler):
    def handle(self):
        if self.rfile.readline():
            self.wfile.write(b"!")


def test_relayed_connections_are_delayed_and_share_the_bandwidth():
    with socket.create_server((HOST, 0)) as reservation:
        address = reservation.getsockname()

    def is_listening():
        with socket.socket() as client:
            return client.connect_ex(address) == 0

    def transfer(size):
        with socket.create_connection(address, timeout=30) as client:
            client.sendall(bytes(size) + b"\n")
            assert client.recv(1) == b"!"
        return time.monotonic() - started

    with serving(LineSink) as target, ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        command = loads.command_line(
            "relay", port=address[1], target_port=target, mb_s=2, round_trip_ms=100
        )
        stack.callback(stack.enter_context(subprocess.Popen(command)).kill)
        wait_for("the relay", is_listening)
        started = time.monotonic()
        *bulk, small = pool.map(transfer, (2_000_000, 2_000_000, 1))
    assert max(bulk) > 2
    assert 0.1 <= small < 0.7 * max(bulk) < min(bulk)


@pytest.mark.parametrize(
    ("limits", "writes", "write_bytes"),
    [
        ({"latency_ms": 10}, 50, 4096),
        ({"latency_ms": 0, "iops": 200}, 105, 4096),
        ({"latency_ms": 0, "mib_s": 100}, 52, 1 << 20),
    ],
)
def test_each_limit_slows_the_volume_down(tmp_path, limits, writes, write_bytes):
    if missing := cloud_volume.missing_requirement():
        pytest.skip(f"the simulated cloud volume needs {missing}")
    data = os.urandom(write_bytes)
    with (
        cloud_volume.mounted(tmp_path, 320, **limits) as volume,
        (volume / "file").open("w+b", buffering=0) as file,
    ):
        started = time.monotonic()
        for _ in range(writes):
            file.write(data)
            os.fdatasync(file)
        assert time.monotonic() - started > 0.5
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert (volume / "file").read_bytes() == data * writes
    assert not volume.is_mount()
    assert (tmp_path / "volume.img").stat().st_size == 0
