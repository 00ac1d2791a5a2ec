"""`kraft-ready [[HOST:]PORT]`: a health check in one word, which asks the node for `/ready?scope=node`."""

from __future__ import annotations

import argparse
import http.client
import socket
from contextlib import closing, suppress
from typing import Final

from kraft.process.complaints import FAILURE, complain

_TIMEOUT: Final = 5.0


def main(arguments: list[str]) -> int:
    """Print the node's answer; returns 0 if the node is ready."""
    parser = argparse.ArgumentParser("kraft-ready")
    parser.add_argument(
        "address", nargs="?", default="9093", metavar="[HOST:]PORT", help="the controller or node listener"
    )
    host, _, port = parser.parse_args(arguments).address.rpartition(":")
    if not port.isdecimal():
        parser.error(f"{port!r} is not a port")
    # A listener such as CONTROLLER://broker:9093 is bound to the container's address alone.
    for each in [host.strip("[]")] if host else ["127.0.0.1", socket.gethostname()]:
        with suppress(OSError, OverflowError, http.client.HTTPException):
            return _ask(each, int(port))
    return complain(f"no node responds on port {port}. Pass the [HOST:]PORT of its controller listener.")


def _ask(host: str, port: int) -> int:
    with closing(http.client.HTTPConnection(host, port, _TIMEOUT)) as node:
        node.request("GET", "/ready?scope=node")
        response = node.getresponse()
        print(response.read().decode(errors="replace"))
    return 0 if response.status == http.client.OK else FAILURE
