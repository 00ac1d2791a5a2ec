"""Delays metadata responses about a leader that has just died, until its successor is elected.

A client that gets a dead leader tries to connect to it. A client that gets no leader retries after a second
or more. The election takes a fraction of that time.

A request can overtake the end of the dead leader's link. A client that asks about a single leader, such as
its coordinator, has no other broker to work with, so that leader is pinged first. A request about several
leaders is answered from the state of the links: pinging them all would cost more with each broker.

librdkafka first gets one immediate response without a leader; its retry after 100 ms then waits. When a
broker vanishes from the metadata, librdkafka's thread for that broker detaches its partitions (2.16:
`Reverting from preferred replica`). If the same response names the new leader, the detaching can undo the
move. The partitions then stall until a timer fires, for up to a second.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.network.session import ClientSession

ELECTION_TIMEOUT: Final = 0.5
"""Longest wait for an election, in seconds. Later requests on the same connection wait as well."""


class SuspectedLeaders:
    """Delays responses until suspected leaders have successors."""

    def __init__(self, broker_links: BrokerLinks, metadata: MetadataCache) -> None:
        self._broker_links = broker_links
        self._metadata = metadata

    def suspects(self, broker_id: int) -> bool:
        """See `BrokerLinks`."""
        return self._broker_links.lost_at(broker_id) is not None

    async def replaced(self, leaders: Callable[[], set[int]], client: ClientSession | None = None) -> None:
        """Wait briefly for the successors of the dead brokers among those that `leaders` returns.

        Returns at once if `client` must first learn of the loss.
        """
        await asyncio.sleep(0)  # the end of a link may be read in the same pass as the request
        asked = leaders()
        if len(asked) == 1:
            await self._broker_links.ping(*asked)
        self._broker_links.watch(sorted(asked))
        lost = self._lost(asked)
        if lost and not (client is not None and self._needs_notice(client, lost)):
            await self._metadata.wait_until(lambda _image: not self._lost(leaders()), ELECTION_TIMEOUT)

    def _lost(self, leaders: set[int]) -> dict[int, float]:
        """The suspected brokers, with the times at which their links broke."""
        return {leader: at for leader in leaders if (at := self._broker_links.lost_at(leader)) is not None}

    def _needs_notice(self, client: ClientSession, lost: dict[int, float]) -> bool:
        """Whether the client still needs an immediate response about these lost brokers."""
        if not is_librdkafka(client.software):
            return False
        if lost.items() <= client.lost_leaders.items():
            return False
        client.lost_leaders = lost
        return True


def is_librdkafka(software: tuple[str, str]) -> bool:
    """Whether a client's software (KIP-511) is librdkafka or a wrapper.

    An example is `confluent-kafka-python` with version `2.16.1-rdkafka-2.16.0`.
    """
    return any("rdkafka" in text for text in software)
