"""`kraft-ready [PORT]`: a health check in one word, which asks the node for `/ready?scope=node`."""

from __future__ import annotations

import argparse
import http.client
from contextlib import closing
from typing import Final

from kraft.process.complaints import FAILURE, complain

_TIMEOUT: Final = 5.0


def main(arguments: list[str]) -> int:
    """Print the node's answer; returns 0 if the node is ready."""
    parser = argparse.ArgumentParser("kraft-ready")
    parser.add_argument("port", nargs="?", type=int, default=9093, help="the port of node.listener")
    port = parser.parse_args(arguments).port
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, _TIMEOUT)) as node:
            node.request("GET", "/ready?scope=node")
            response = node.getresponse()
            print(response.read().decode(errors="replace"))
    except (OSError, OverflowError, http.client.HTTPException) as error:
        return complain(f"no node responds on port {port}: {error}")
    return 0 if response.status == http.client.OK else FAILURE
