"""A `headrace` program that has a fork run its command line: `relay.py SOCKET ARGUMENT...`.

It passes on its standard streams, environment and directory, and exits with the command's status.
It imports only what is quick to load. `forkedcli.install` describes its use.
"""

import marshal
import os
import socket
import sys

if __name__ == "__main__":
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(sys.argv[1])
        socket.send_fds(connection, [b"\0"], [0, 1, 2])
        job = sys.argv[2:], dict(os.environ), os.getcwd()  # noqa: PTH109
        connection.sendall(marshal.dumps(job))
        connection.shutdown(socket.SHUT_WR)
        sys.exit(connection.recv(1)[0])
