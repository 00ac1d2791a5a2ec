"""`kraft-ready [[HOST:]PORT]`: a health check in one word, which asks the node for `/ready?scope=node`.

A health check runs every few seconds. Importing `argparse` and `http.client` would double its CPU time.
"""

import socket
from contextlib import suppress
from typing import Final

from kraft.process.complaints import FAILURE, complain

_TIMEOUT: Final = 5.0
_LONGEST_RESPONSE: Final = 1 << 16
_USAGE: Final = "usage: kraft-ready [[HOST:]PORT], with the address of the controller or node listener"


def main(arguments: list[str]) -> int:
    """Print the node's answer; returns 0 if the node is ready."""
    if arguments in (["-h"], ["--help"]):
        print(_USAGE)
        return 0
    host, _, port = (" ".join(arguments) or "9093").rpartition(":")
    if not port.isdecimal():
        return complain(_USAGE, 2)
    # A listener such as CONTROLLER://broker:9093 is bound to the container's address alone.
    for candidate in [host.strip("[]")] if host else ["127.0.0.1", socket.gethostname()]:
        with suppress(OSError, OverflowError, UnicodeError):
            return _ask(candidate, int(port))
    return complain(f"no node responds on port {port}. Pass the [HOST:]PORT of its controller listener.")


def _ask(host: str, port: int) -> int:
    """Raises OSError. With HTTP/1.0, the body is all that follows the headers."""
    with socket.create_connection((host, port), _TIMEOUT) as node, node.makefile("rb") as response:
        node.sendall(b"GET /ready?scope=node HTTP/1.0\r\n\r\n")
        head, _, body = response.read(_LONGEST_RESPONSE).partition(b"\r\n\r\n")
    if not head.startswith(b"HTTP/"):
        raise ConnectionError("not a response of a node")
    print(body.decode(errors="replace"))
    return 0 if head.split()[1:2] == [b"200"] else FAILURE
