"""`nc`, as health checks use it: `nc -z HOST PORT`, or an exchange such as `echo ruok | nc HOST PORT`."""

import argparse
import socket
import sys
from contextlib import suppress
from typing import Final

from kraft.process.complaints import FAILURE

_BRIEF: Final = 0.1


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = argparse.ArgumentParser("nc")
    parser.add_argument("-z", action="store_true", help="only test the connection")
    parser.add_argument("-v", action="store_true", help="print the outcome")
    parser.add_argument("-w", type=float, metavar="SECONDS", help="the timeout")
    parser.add_argument("-4", dest="family", action="store_const", const=socket.AF_INET, default=0)
    parser.add_argument("-6", dest="family", action="store_const", const=socket.AF_INET6, default=0)
    parser.add_argument("-n", action="store_true", help="look up no name")
    parser.add_argument("-N", action="store_true", help="close the sending side after the input, as always")
    parser.add_argument("-q", type=float, metavar="SECONDS", help="the wait after the input")
    parser.add_argument("host")
    parser.add_argument("port")
    options = parser.parse_args(arguments)
    place = f"{options.host} {options.port} port [tcp/*]"
    try:
        with _connect(options) as connection:
            if options.v:
                print(f"Connection to {place} succeeded!", file=sys.stderr)
            if not options.z:
                if options.q is not None and options.q >= 0:
                    connection.settimeout(options.q or _BRIEF)
                _exchange(connection)
    except (OSError, UnicodeError) as error:
        if options.v:
            print(f"nc: connect to {place} failed: {error}", file=sys.stderr)
        return FAILURE
    return 0


def _connect(options: argparse.Namespace) -> socket.socket:
    flags = socket.AI_NUMERICHOST if options.n else 0
    found = socket.getaddrinfo(options.host, options.port, options.family, socket.SOCK_STREAM, flags=flags)
    *others, last = ((str(address[0]), int(address[1])) for *_, address in found)
    for address in others:
        with suppress(OSError):
            return socket.create_connection(address, options.w or None)
    return socket.create_connection(last, options.w or None)


def _exchange(connection: socket.socket) -> None:
    with suppress(TimeoutError, ConnectionError):
        connection.sendall(sys.stdin.buffer.read())
        connection.shutdown(socket.SHUT_WR)
        while data := connection.recv(1 << 16):
            sys.stdout.buffer.write(data)
