"""Decides whether a broker is disconnected from its cluster.

A broker serves while the active controller replies. Without that controller the broker asks the other
brokers. It goes on serving if a majority of the brokers are in contact, and none knows it as fenced: then
the controllers are down, and nobody has replaced it. Otherwise other brokers probably lead its partitions,
and it cannot learn of that. It then sends clients away.

In a large cluster a few witnesses stand for all brokers. If each broker asked each other, a slow controller
would set off more work than the controller's return could end. All brokers choose the same witnesses, so only
one side of a network partition has a majority of them.

A coordinator stops earlier, when its lease ends (`coordinator_lease`). If it kept confirming heartbeats, its
successor would expire the members and give their partitions to other members.
"""

import asyncio
from collections.abc import Callable, Mapping
from math import inf
from typing import Any, Final

from kafkawire.errors import KafkaError
from kraft.server.broker.cluster.broker_links import PING, is_large
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.part import Part
from kraft.server.broker.replication.fetch_server import FetchServer
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from metadata.image import BrokerImage
from metadata.machines import Registered, machine_of

WITNESSES: Final = 9
"""The most machines that are asked."""

# Shares of the timeout. Heartbeats are at most half a timeout apart.
_ASK_AFTER: Final = 1 / 2
_BELIEVE_FENCED_AFTER: Final = 2 / 3
_WAIT_FOR_ANSWERS: Final = 1 / 4
_ASK_AGAIN_AFTER: Final = 1 / 12
_ASK_MANY_AGAIN_AFTER: Final = 1 / 3


def isolation_timeout(configuration: BrokerConfiguration) -> float:
    """Seconds without contact after which a broker counts as isolated."""
    return configuration.seconds("broker.session.timeout.ms")


def witnesses(brokers: Registered) -> list[BrokerImage]:
    """The brokers of up to WITNESSES machines, to which each rack contributes in proportion to its size."""
    active = {(broker.rack or "", broker.machine) for broker in brokers.values() if broker.active}
    if len(active) <= WITNESSES:
        return list(brokers.values())
    machines = [machine for _rack, machine in sorted(active)]
    chosen = {machines[number * len(machines) // WITNESSES] for number in range(WITNESSES)}
    return [broker for broker in brokers.values() if broker.active and broker.machine in chosen]


class Isolation(Part):
    """Compares the last contact with `timeout`. Times are monotonic seconds."""

    def __init__(
        self,
        local_id: int,
        timeout: float,
        controller: ControllerClient,
        fetches: FetchServer,
        metadata: MetadataCache,
        peer_of: Callable[[int], Peer | None],
        monotonic: Callable[[], float],
    ) -> None:
        self._monotonic = monotonic
        self._local_id = local_id
        self._timeout = timeout
        self._controller = controller
        self._fetches = fetches
        self._metadata = metadata
        self._peer_of = peer_of
        self._witnesses: tuple[Registered, list[BrokerImage]] = {}, []
        """The witnesses, after the brokers from which they were chosen."""
        self._answered_at: dict[int, float] = {}
        self._replaced_at = -inf
        """When a broker last knew this broker as fenced."""
        self._silence = 0.0
        """Seconds without contact in which this process ran."""
        self._controller_silence = 0.0
        self._in_doubt = asyncio.Event()

    def is_isolated(self, now: float) -> bool:
        """Whether another broker may have taken over. True also right after a pause of this process."""
        return self._is_replaced() or self._contact_at(now) < now - self._timeout

    def disconnected_because(self, now: float, ran: float) -> str | None:
        """Why the broker is disconnected, or None. The process ran `ran` seconds since the last call.

        A pause of this process is no silence of the others: their replies may wait to be read.
        """
        self._controller_silence = min(self._controller_silence + ran, now - self._controller.replied_at)
        if self._controller_silence > self._timeout * _ASK_AFTER:
            self._in_doubt.set()
        self._silence = min(self._silence + ran, now - self._contact_at(now))
        if self._is_replaced():
            return "no controller replies, and other brokers know this broker as fenced"
        if self._silence >= self._timeout:
            return "neither a controller nor a majority of the brokers reply"
        return None

    def _is_replaced(self) -> bool:
        return self._replaced_at > self._controller.replied_at + self._timeout * _BELIEVE_FENCED_AFTER

    def _contact_at(self, now: float) -> float:
        """The time of the last contact with the active controller, or with a majority of the brokers."""
        replied_at = self._controller.replied_at
        if now - replied_at <= self._timeout * _ASK_AFTER:
            return replied_at
        return max(replied_at, self._majority_at(now, self._answered_at, self._fetches.fetched_at))

    def answered_at(self, now: float) -> float:
        """The time of the last questions that a majority of the brokers have answered."""
        return self._majority_at(now, self._answered_at)

    def _majority_at(self, now: float, *contacts: Mapping[int, float]) -> float:
        brokers = self._metadata.image.brokers
        asked = self._asked()
        own = machine_of(brokers, self._local_id)
        latest: dict[int, float] = {}  # the brokers of a machine count once
        for broker in asked:
            if broker.active:
                heard_at = max(times.get(broker.broker_id, -inf) for times in contacts)
                latest[broker.machine] = max(latest.get(broker.machine, -inf), heard_at)
        if own in latest or len(asked) == len(brokers):
            latest[own] = now
        latest_first = sorted(latest.values(), reverse=True)
        return latest_first[len(latest_first) // 2]

    def _asked(self) -> list[BrokerImage]:
        brokers = self._metadata.image.brokers
        if self._witnesses[0] is not brokers:
            self._witnesses = brokers, witnesses(brokers)
        return self._witnesses[1]

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(PING, self.answer)

    async def run(self) -> None:
        """Ask the other brokers while no controller replies, until cancelled."""
        while True:
            await self._in_doubt.wait()
            await asyncio.gather(
                *(self._ask(broker.broker_id, self._monotonic()) for broker in self._asked())
            )
            pause = _ASK_MANY_AGAIN_AFTER if is_large(self._metadata.image) else _ASK_AGAIN_AFTER
            await asyncio.sleep(self._timeout * pause)
            self._in_doubt.clear()

    async def _ask(self, broker_id: int, now: float) -> None:
        peer = self._peer_of(broker_id)
        if peer is None:
            return
        try:
            reply = await peer.call(PING, None, timeout=self._timeout * _WAIT_FOR_ANSWERS)
        except PeerError, KafkaError:
            return
        self._answered_at[broker_id] = now
        match reply.value:
            case {"fenced_at": int(offset)} if offset >= self._metadata.image.offset:
                self._replaced_at = max(self._replaced_at, now)

    def answer(self, link: Link, _value: Any) -> CallResult:
        """Handle `PING`. A caller that is fenced or unregistered gets the offset of these metadata."""
        image = self._metadata.image
        caller = image.brokers.get(link.peer_id)
        return CallResult({"fenced_at": image.offset} if caller is None or caller.fenced else None)
