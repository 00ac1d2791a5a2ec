"""Tracks the highest `cluster.version` that each other controller supports.

Only an open link counts, since a stopped node may return with any release.
"""

from collections.abc import Callable, Iterable
from functools import partial

from kraft.server.controller.service import ControllerService
from kraft.server.transport.releases import stated_level
from kraft.server.transport.server.link import Link
from metadata.controller.commands.feature_commands import SettleLevel
from metadata.controller.settings.cluster_version import ControllerSupport
from metadata.levels import FOUNDING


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
        self._links[link] = stated_level(link.peer_role) or 0
        link.on_close(partial(self._forget, link))
        image = self._service.image
        if FOUNDING in image.features or image.offset < 0:
            self._service.submit(SettleLevel())

    def _forget(self, link: Link) -> None:
        del self._links[link]
