"""Detects that a broker has lost contact with the controllers and with all its followers.

Such a broker has probably been replaced as a group coordinator, and cannot learn of that. If the broker kept
confirming heartbeats, its successor would expire the members and give their partitions to other members.
"""

from __future__ import annotations

from kraft.broker.configuration import BrokerConfiguration
from kraft.broker.peers.controller_channel import ControllerChannel
from kraft.broker.peers.replica_fetch_replies import FetchServer


def isolation_timeout(configuration: BrokerConfiguration) -> float:
    """Seconds without contact after which a broker counts as isolated."""
    seconds = configuration.seconds
    return max(seconds("broker.session.timeout.ms"), 2 * seconds("replica.fetch.wait.max.ms"))


class Isolation:
    """Compares the last contact with `isolation_timeout`."""

    def __init__(
        self, configuration: BrokerConfiguration, controller: ControllerChannel, fetches: FetchServer
    ) -> None:
        self._timeout = isolation_timeout(configuration)
        self._controller = controller
        self._fetches = fetches

    def is_isolated(self, now: float) -> bool:
        """Whether no active controller has replied, and no follower has fetched, within the timeout."""
        since = now - self._timeout
        return self._controller.replied_at < since and self._fetches.fetched_at < since
