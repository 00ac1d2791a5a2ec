"""The cluster as a node of either role knows it: the brokers' addresses, and the latest elections."""

import asyncio
from collections import defaultdict, deque
from typing import Final

from msgspec.structs import replace

from kafkawire.shared_map import keys_unlike
from kraft.admin.console.handover import MAX_ELECTIONS, NAMED_PARTITIONS, NodeConsole, RememberedElection
from kraft.process.clock import Clock
from kraft.server.broker.broker import BrokerServer
from kraft.server.config import Address
from kraft.server.controller.quorum_member import QuorumMember
from metadata.image import MetadataImage, TopicsImage
from metadata.topic_index import replaced_numbers

COMPARISON_DELAY: Final = 0.25
"""Seconds between a change and the comparison of images, which must not prolong a failover."""
MAX_PENDING: Final = 8
"""Images that wait for the comparison. In a longer burst, the earliest changes are compared as a whole."""

MERGE_MS: Final = 1000
"""Leader changes within this time count as one election. A large failover spans many metadata batches."""


class ElectionMemory:
    """Remembers a node's latest elections, for a page that is opened afterwards.

    Partitions that move between the same two leaders in successive images count as one election.
    """

    def __init__(self) -> None:
        self.elections: deque[RememberedElection] = deque(maxlen=MAX_ELECTIONS)
        self._topics = TopicsImage()
        self._controller: int | None = None

    def take(self, topics: TopicsImage, controller: int | None, now_ms: int) -> None:
        """Add the elections since the previous call.

        Until a controller is known, the node is replaying old metadata, and no election is added.
        """
        if self._controller is not None:
            if controller is not None and controller != self._controller:
                self.elections.append(RememberedElection(now_ms, self._controller, controller))
            for (previous, leader), moved in sorted(self._moves(topics).items()):
                named = tuple(moved[:NAMED_PARTITIONS])
                self._merge(RememberedElection(now_ms, previous, leader, len(moved), named))
        self._topics = topics
        if controller is not None:
            self._controller = controller

    def _merge(self, new: RememberedElection) -> None:
        for position, old in enumerate(self.elections):
            is_same_move = old.partitions and (old.previous, old.leader) == (new.previous, new.leader)
            if is_same_move and 0 <= new.time_ms - old.time_ms < MERGE_MS:
                self.elections[position] = replace(old, count=old.count + new.count)
                return
        self.elections.append(new)

    def _moves(self, topics: TopicsImage) -> dict[tuple[int, int], list[tuple[str, int, int]]]:
        moves = defaultdict(list)
        for name in keys_unlike(topics.by_name, self._topics.by_name):
            was = self._topics.get(name)
            topic = topics.by_name[name]
            if was is None or was.topic_id != topic.topic_id:
                continue
            for index in replaced_numbers(was, topic):
                old = was.partitions[index]
                new = topic.partitions[index]
                if old.leader != new.leader:
                    moves[old.leader, new.leader].append((topic.name, index, new.leader_epoch))
        return moves


class LocalClusterView:
    """Follows the metadata of one role. Costs nothing while the metadata do not change."""

    def __init__(self, role: QuorumMember | BrokerServer, clock: Clock) -> None:
        self.memory = ElectionMemory()
        self._role = role
        self._clock = clock
        self._pending: deque[tuple[TopicsImage, int | None, int]] = deque(maxlen=MAX_PENDING)
        if isinstance(role, QuorumMember):
            role.service.observe(self._changed)
        else:
            role.on_published.append(lambda _delta: self._changed())
            role.controller.on_leader.append(self._changed)

    def listener_protocols(self) -> dict[str, str]:
        """The protocols of the active brokers' listeners, in the order of the first broker."""
        brokers = self._state()[0].brokers_for_clients()
        return {
            at.listener: broker.security_protocol(at.listener)
            for broker in brokers
            for at in broker.endpoints
        }

    def broker_addresses(self, listener: str) -> tuple[str, ...]:
        """The active brokers' addresses of `listener`."""
        endpoints = (broker.endpoint(listener) for broker in self._state()[0].brokers_for_clients())
        return tuple(
            str(Address(endpoint.host, endpoint.port)) for endpoint in endpoints if endpoint is not None
        )

    def consoles(self) -> list[NodeConsole]:
        """The consoles of the active brokers, and of the controllers if this node is one, by node id."""
        addresses: dict[int, tuple[str, int]] = {
            broker.broker_id: broker.node_endpoint
            for broker in self._state()[0].active_brokers()
            if broker.process_of is None
        }
        if isinstance(self._role, QuorumMember):
            addresses |= self._role.voter_addresses
        return [NodeConsole(node_id, str(Address(*addresses[node_id]))) for node_id in sorted(addresses)]

    def _state(self) -> tuple[MetadataImage, int | None]:
        """The image, and the active controller's id."""
        if isinstance(self._role, QuorumMember):
            return self._role.service.image, self._role.service.leadership.leader_id
        return self._role.metadata.image, self._role.controller.leader_id

    def _changed(self) -> None:
        if not self._pending:
            asyncio.get_running_loop().call_later(COMPARISON_DELAY, self._compare)
        image, controller = self._state()
        self._pending.append((image.topics, controller, self._clock.wall_ms()))

    def _compare(self) -> None:
        self.memory.take(*self._pending.popleft())
        if self._pending:
            asyncio.get_running_loop().call_later(COMPARISON_DELAY / MAX_PENDING, self._compare)
