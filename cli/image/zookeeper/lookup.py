"""Finds the brokers of a tool that is given only `--zookeeper`, as Kafka's tools were before 3.0."""

import time
from contextlib import closing, suppress
from typing import Final

import msgspec

from cli.image.zookeeper.meeting import root_of
from cli.image.zookeeper.seating import Broker
from cli.image.zookeeper.session import Session, first_session, parse_connect

_SESSION_MS: Final = 4000
_PAUSE: Final = 0.5


def bootstrap_servers(connect: str, patience: float) -> str:
    """The PLAINTEXT addresses of the registered brokers. Empty if there is none within `patience` seconds."""
    servers, chroot = parse_connect(connect)
    deadline = time.monotonic() + patience
    while True:
        if isinstance(session := first_session(servers, _SESSION_MS), Session):
            with closing(session), suppress(OSError, msgspec.DecodeError):
                root = root_of(chroot)
                entries = filter(None, (session.read(f"{root}/{name}") for name in session.children(root)))
                brokers = (msgspec.json.decode(entry, type=Broker) for entry in entries)
                if addresses := [str(broker.for_tools) for broker in brokers if broker.for_tools]:
                    return ",".join(addresses)
        if time.monotonic() >= deadline:
            return ""
        time.sleep(_PAUSE)
