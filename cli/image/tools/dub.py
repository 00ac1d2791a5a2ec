"""`dub` and `ub` of Confluent's images: the checks and waits that start scripts use."""

import argparse
import os
import socket
import time
from collections.abc import Callable
from typing import Final

from kraft.process.complaints import complain

_ACCESS: Final = {
    "exists": os.F_OK,
    "existence": os.F_OK,
    "readable": os.R_OK,
    "writable": os.W_OK,
    "executable": os.X_OK,
}
_PAUSE: Final = 0.5


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    if arguments[:1] == ["kafka-ready"]:
        from cli.image.tools import cub

        return cub.main(arguments)
    if arguments[:1] in (["template"], ["render-template"], ["render-properties"]):
        return complain("this image has no templates", advice="Remove the step: a node reads its variables.")
    options = _read_options(arguments)
    if options.command == "wait":
        is_met = _holds_within(options.seconds, lambda: _is_open(options.host, options.port))
    elif options.command == "path-wait":
        is_met = _holds_within(options.seconds, lambda: os.path.exists(options.path))
    elif options.command == "path":
        is_met = os.access(options.path, _ACCESS[options.access])
    else:
        is_met = any(map(os.environ.get, options.names))
    return 0 if is_met else complain(f"Command [{' '.join(arguments)}] FAILED")


def _read_options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser("dub")
    add = parser.add_subparsers(dest="command", required=True).add_parser
    add("ensure").add_argument("names", nargs=1)
    add("ensure-atleast-one").add_argument("names", nargs="+")
    path = add("path")
    path_wait = add("path-wait")
    wait = add("wait")
    path.add_argument("path")
    path.add_argument("access", choices=_ACCESS)
    path_wait.add_argument("path")
    wait.add_argument("host")
    wait.add_argument("port", type=int)
    for waiting_parser in (path_wait, wait):
        waiting_parser.add_argument("seconds", type=float)
    return parser.parse_args(arguments)


def _holds_within(seconds: float, holds: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + seconds
    while not (is_met := holds()) and time.monotonic() < deadline:
        time.sleep(_PAUSE)
    return is_met


def _is_open(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), timeout=1).close()
    except OSError, OverflowError, UnicodeError:
        return False
    return True
