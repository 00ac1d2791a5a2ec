"""Refuses the links of nodes whose release is too old to run beside this one.

Both checks rest on what the other node has stated in a successful handshake. A server states its version. A
client states its highest level behind its roles, "broker,controller,v16", and whether it accepts frames.
"""

import re
from typing import Final

from kraft.server.transport.errors import AuthenticationError
from kraft.server.transport.handshake import Identity
from metadata.levels import FIRST_RELEASES, NEWEST_LEVEL, Level

_OLDEST_LEVEL: Final = Level.READABLE_REPLICAS
OLDEST_RELEASE: Final = FIRST_RELEASES[_OLDEST_LEVEL]
"""The oldest release from which a rolling upgrade starts. Its cluster may have any level."""

_LEVEL: Final = re.compile(r",v([0-9]{1,5})\b")
_VERSION: Final = re.compile(r"([0-9]{1,5})\.([0-9]{1,5})\.")
_REMEDY: Final = (
    f"A rolling upgrade needs {OLDEST_RELEASE} or later. Stop all nodes, and start them with the new release."
)


def with_level(roles: str) -> str:
    """This node's role in a handshake. `roles` is the value of `process.roles`."""
    return f"{roles},v{NEWEST_LEVEL}"


def stated_level(role: str) -> int | None:
    """The level in a handshake's role. The links of a takeover state none."""
    stated = _LEVEL.search(role)
    return int(stated[1]) if stated else None


def check_server(server: Identity, version: str | None) -> None:
    """Raise AuthenticationError if the server's version is too old. Only 0.1.0 states no version."""
    if version is None:
        raise AuthenticationError(f"node {server.node_id} states no version, as kraft-node 0.1.0. {_REMEDY}")
    if (stated := _series(version)) and stated < _series(OLDEST_RELEASE):
        raise AuthenticationError(f"node {server.node_id} runs kraft-node {version}. {_REMEDY}")


def check_client(client: Identity, *, accepts_frames: bool) -> None:
    """Raise AuthenticationError if the client is too old. Levels came with 0.4.0, frames with 0.5.0."""
    level = stated_level(client.role)
    if not accepts_frames or (level is not None and level < _OLDEST_LEVEL):
        raise AuthenticationError(f"node {client.node_id} runs a release before {OLDEST_RELEASE}. {_REMEDY}")


def _series(version: str) -> tuple[int, ...]:
    found = _VERSION.match(version)
    return tuple(map(int, found.groups())) if found else ()
