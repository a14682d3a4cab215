"""Hold many keep-alive connections and event streams open to one HTTP proxy.

crowd.py HOST PORT TOPIC CLIENTS EVENT_TOPIC STREAMS

The clients produce 200 records per second in total. One per second goes to EVENT_TOPIC, which the
streams follow.
"""

from __future__ import annotations

import asyncio
import itertools
import sys

import uvloop

# Across all clients.
RECORDS_PER_SECOND = 200
BODY = b'{"records":[{"value":"eA=="}]}'


def produce_request(topic: str) -> bytes:
    head = f"POST /topics/{topic} HTTP/1.1\r\nhost: x\r\ncontent-length: {len(BODY)}\r\n\r\n"
    return head.encode() + BODY


async def connect(
    host: str, port: int, head: bytes
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Open a connection, send a request and check the response status."""
    reader, writer = await asyncio.open_connection(host, port)
    writer.write(head)
    if b" 200 " not in await reader.readline():
        raise RuntimeError("the proxy rejected the request")
    return reader, writer


async def skip_response(reader: asyncio.StreamReader) -> None:
    """Read and discard the rest of a response."""
    head = (await reader.readuntil(b"\r\n\r\n")).lower()
    _, _, rest = head.partition(b"content-length: ")
    await reader.readexactly(int(rest.partition(b"\r\n")[0]))


async def drain(reader: asyncio.StreamReader) -> None:
    """Read and discard events."""
    while await reader.read(1 << 16):
        pass


async def main() -> None:
    """Connect, print "ready", and produce until terminated."""
    host, port, topic, clients, event_topic, streams = sys.argv[1:]
    follow = (
        f"GET /events?topic={event_topic}&format=binary HTTP/1.1\r\nhost: {host}\r\n\r\n".encode()
    )
    readers = [(await connect(host, int(port), follow))[0] for _ in range(int(streams))]
    tasks = [asyncio.create_task(drain(reader)) for reader in readers]
    connections = []
    for _ in range(int(clients)):
        reader, writer = await connect(host, int(port), produce_request(topic))
        await skip_response(reader)
        connections.append((reader, writer))
    print("ready", flush=True)
    for number, (reader, writer) in enumerate(itertools.cycle(connections)):
        writer.write(produce_request(topic if number % RECORDS_PER_SECOND else event_topic))
        await skip_response(reader)
        await asyncio.sleep(1 / RECORDS_PER_SECOND)
    await asyncio.gather(*tasks)


if __name__ == "__main__":
    uvloop.run(main())
