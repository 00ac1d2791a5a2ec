"""A newly active controller's handling of open and lost broker links."""

import asyncio

from kraft.server.transport.handshake import Identity, PeerSession
from kraft.server.transport.limits import DEFAULT_LIMITS
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from metadata.controller.commands.all_commands import BrokerHeartbeat, RegisterBrokerReply, Tick
from metadata.controller.decision import ControllerConfig
from tests.controller.test_controller_service import (
    CLUSTER,
    ControllerNode,
    Quorum,
    endpoints_of,
    registration,
)

CONFIG = ControllerConfig(CLUSTER)
DEAD = 11
ALIVE = 12


class Standby:
    """A controller that is not active yet, and the links that brokers have to it."""

    def __init__(self, node: ControllerNode) -> None:
        self.node = node
        self.handlers = Handlers(DEFAULT_LIMITS, on_bug=lambda error: None)
        self._endpoints = endpoints_of(node)
        self._endpoints.register(self.handlers)
        self._numbers = iter(range(1, 100))

    def link(self, peer_id: int, incarnation: str = "") -> Link:
        identity = Identity(peer_id, CLUSTER, "broker", incarnation)
        link = Link(PeerSession(next(self._numbers).to_bytes(16), b"", identity), lambda: None)
        self._endpoints.link_opened(link)
        return link


async def standbys() -> tuple[Quorum, list[Standby]]:
    """A quorum with two brokers, and its two controllers that are not active."""
    quorum = Quorum()
    active = await quorum.active()
    for broker_id in (DEAD, ALIVE):
        registered = await quorum.reply_of(active.service.execute(registration(broker_id)))
        assert isinstance(registered, RegisterBrokerReply)
        beat = BrokerHeartbeat(broker_id, registered.broker_epoch, active.service.image.offset)
        await quorum.reply_of(active.service.execute(beat))
    others = [node for node in quorum.nodes if node is not active]
    await quorum.until(lambda: all(node.service.image.is_active(ALIVE) for node in others))
    return quorum, [Standby(node) for node in others]


async def fenced_after(quorum: Quorum, seconds: float) -> set[int]:
    """The brokers that are fenced the given time after a controller failover."""
    (old,) = (node for node in quorum.nodes if node.service.active)
    quorum.isolate(old)
    await quorum.until(lambda: any(node.service.active for node in quorum.nodes if node is not old))
    (new,) = (node for node in quorum.nodes if node.service.active and node is not old)
    looked_at = quorum.queue.time() + seconds
    quorum.queue.call_at(looked_at, lambda: None)
    await quorum.until(lambda: quorum.queue.time() >= looked_at)
    await quorum.reply_of(new.service.execute(Tick()))
    return {broker_id for broker_id in (DEAD, ALIVE) if not new.service.image.is_active(broker_id)}


async def test_a_broker_that_died_with_the_active_controller_is_not_waited_for() -> None:
    quorum, others = await standbys()
    for standby in others:
        standby.link(ALIVE)
        await standby.link(DEAD).ended()
    assert CONFIG.disconnect_grace < CONFIG.takeover_grace / 2
    assert await fenced_after(quorum, CONFIG.takeover_grace / 2) == {DEAD}


async def test_a_controller_that_lost_every_link_waits_for_all_brokers() -> None:
    """The controller itself may have been paused. New links say nothing about brokers yet to reconnect."""
    quorum, others = await standbys()
    for standby in others:
        both = standby.link(ALIVE), standby.link(DEAD)
        await asyncio.gather(*(link.ended() for link in both))
        standby.link(ALIVE)
        standby.link(standby.node.node_id)
    assert await fenced_after(quorum, CONFIG.takeover_grace / 2) == set()


async def test_a_broker_that_has_a_new_link_lives() -> None:
    quorum, others = await standbys()
    for standby in others:
        standby.link(ALIVE)
        await standby.link(DEAD).ended()
        standby.link(DEAD)
    assert await fenced_after(quorum, 2 * CONFIG.takeover_grace) == set()


async def test_the_link_of_a_restarted_broker_does_not_keep_its_dead_process_alive() -> None:
    """The dead process's session would block the new registration for a whole session timeout."""
    quorum, others = await standbys()
    for standby in others:
        standby.link(ALIVE, standby.node.service.image.brokers[ALIVE].incarnation.hex)
        standby.link(DEAD, "f" * 32)
    assert await fenced_after(quorum, 1.1 * CONFIG.takeover_grace) == {DEAD}


async def test_a_broker_without_any_link_has_its_grace() -> None:
    quorum, others = await standbys()
    for standby in others:
        standby.link(ALIVE)
    assert await fenced_after(quorum, CONFIG.takeover_grace / 2) == set()


async def test_the_grace_of_a_broker_without_any_link_ends() -> None:
    quorum, others = await standbys()
    for standby in others:
        standby.link(ALIVE)
    assert await fenced_after(quorum, 1.1 * CONFIG.takeover_grace) == {DEAD}
