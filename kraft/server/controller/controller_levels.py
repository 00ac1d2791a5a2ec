"""Tracks the highest `cluster.version` that each other controller supports.

A node states the level behind its roles in the handshake: "broker,controller,v5". Earlier releases accept any
text there, and state no level. Only an open link counts, since a stopped node may return with any release.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from kraft.server.controller.service import ControllerService
from kraft.server.transport.server.link import Link
from metadata.controller.commands.feature_commands import SettleLevel
from metadata.controller.settings.cluster_version import ControllerSupport
from metadata.levels import FOUNDING, NEWEST_LEVEL

_LEVEL: Final = re.compile(r",v([0-9]{1,5})\b")


def with_level(roles: str) -> str:
    """This node's role in a handshake. `roles` is the value of `process.roles`."""
    return f"{roles},v{NEWEST_LEVEL}"


class ControllerLevels:
    """Tracks the other controllers' levels. `voters` returns the ids of the current voters."""

    def __init__(self, service: ControllerService, voters: Callable[[], Iterable[int]]) -> None:
        self._service = service
        self._voters = voters
        self._links: dict[Link, int] = {}
        """The open links of controllers with their levels, oldest first."""

    def support(self) -> ControllerSupport:
        """The level of each other controller; None for a voter without a link."""
        levels: dict[int, int | None] = dict.fromkeys(self._voters())
        levels.update((link.peer_id, level) for link, level in self._links.items())
        levels.pop(self._service.node_id, None)
        return levels

    def link_opened(self, link: Link) -> None:
        """Note the level of the controller that has opened `link`. Other nodes' links are ignored."""
        if "controller" not in link.peer_role.split(","):
            return
        stated = _LEVEL.search(link.peer_role)
        self._links[link] = int(stated[1]) if stated else 0
        link.on_close(partial(self._forget, link))
        image = self._service.image
        if FOUNDING in image.features or image.offset < 0:
            self._service.submit(SettleLevel())

    def _forget(self, link: Link) -> None:
        del self._links[link]
