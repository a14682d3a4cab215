"""The raw-protocol client against a broker double that misbehaves, and the relay."""

import contextlib
import socket
import socketserver
import struct
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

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


def run_client(acknowledged=(0, 1, 2), fetched=(0, 1, 2), produce_error=0, fetch_error=0):
    offsets = iter(acknowledged)

    def respond(key, port):
        if key == METADATA:
            brokers = struct.pack(">4xiih9sihhi", 1, 0, 9, HOST.encode(), port, -1, -1, 0)
            return brokers + struct.pack(">ihh1sxi18x", 1, 0, 1, b"t", 1)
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

    class Broker(socketserver.StreamRequestHandler):
        def handle(self):
            with contextlib.suppress(ConnectionError):
                while size := self.rfile.read(4):
                    request = self.rfile.read(int.from_bytes(size))
                    response = request[4:8] + respond(request[1], self.server.server_address[1])
                    self.wfile.write(len(response).to_bytes(4) + response)

    with serving(Broker) as port:
        return loads.raw(f"{HOST}:{port}", "t", bytes=BATCH_BYTES, batches=3, readers=2)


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
