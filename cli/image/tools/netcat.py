"""`nc`, as health checks use it: `nc -z HOST PORT`, or an exchange such as `echo ruok | nc HOST PORT`."""

from __future__ import annotations

import argparse
import socket
import sys
from contextlib import suppress

from kraft.process.complaints import FAILURE


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = argparse.ArgumentParser("nc")
    parser.add_argument("-z", action="store_true", help="only test the connection")
    parser.add_argument("-v", action="store_true", help="print the outcome")
    parser.add_argument("-w", type=float, metavar="SECONDS", help="the timeout")
    parser.add_argument("host")
    parser.add_argument("port")
    options = parser.parse_args(arguments)
    place = f"{options.host} {options.port} port [tcp/*]"
    try:
        with socket.create_connection((options.host, options.port), options.w or None) as connection:
            if options.v:
                print(f"Connection to {place} succeeded!", file=sys.stderr)
            if not options.z:
                _exchange(connection)
    except (OSError, UnicodeError) as error:
        if options.v:
            print(f"nc: connect to {place} failed: {error}", file=sys.stderr)
        return FAILURE
    return 0


def _exchange(connection: socket.socket) -> None:
    with suppress(TimeoutError, ConnectionError):
        connection.sendall(sys.stdin.buffer.read())
        connection.shutdown(socket.SHUT_WR)
        while data := connection.recv(1 << 16):
            sys.stdout.buffer.write(data)
