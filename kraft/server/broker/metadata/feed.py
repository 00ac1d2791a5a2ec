"""Follows the committed metadata log from any reachable controller, and maintains an image."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from typing import Any, Final
from uuid import UUID

import msgspec

from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.broker.cluster.controller_links import Addresses
from kraft.server.broker.cluster.lifecycle import BrokerSupersededError
from kraft.server.broker.part import Part, Stage
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import PeerError
from metadata.calls import METADATA_FEED
from metadata.loader import MetadataLoader, MetadataPublisher
from metadata.log import CommittedBatch, batch_bytes
from metadata.serde import MalformedError, UnknownRecordError, from_wire

METADATA_BYTES_PER_STEP: Final = 4096
"""Bytes of applied metadata records: some dozens of new topics."""
RETRY_BACKOFF = 0.02


class _ListedVoters(msgspec.Struct, frozen=True):
    leader: int | None
    voters: tuple[tuple[int, str, int], ...]


class MetadataFeed(Part):
    """Passes each new image to `publisher`, and calls `on_leader` when the active controller changes.

    `on_voters` gets the voters of a dynamic quorum, and whether the active controller has named them.
    `metadata_id` returns the id of the metadata log that this broker's logs belong to, if it is known.
    """

    runs_from = Stage.STARTED

    def __init__(
        self,
        peers: Mapping[int, Peer],
        publisher: MetadataPublisher,
        metadata_id: Callable[[], UUID | None],
        on_leader: Callable[[int | None], None],
        on_voters: Callable[[Addresses, bool], None] = lambda _voters, _is_active: None,
    ) -> None:
        self._peers = peers
        self._publisher = publisher
        self._metadata_id = metadata_id
        self._on_leader = on_leader
        self._on_voters = on_voters
        self._loader = MetadataLoader([publisher])
        self._published_offset: int | None = None
        """The last published offset while the image is being rebuilt; otherwise None."""
        self._pieces: list[bytes] = []
        """The received pieces of a snapshot."""
        self._bytes_since_pause = 0
        self._generation = 0
        """The generation of the metadata log that the image comes from."""
        self._leader_id: int | None = None
        self._followed: tuple[int, asyncio.Timeout] | None = None
        """The controller being followed, and the timeout that ends its stream."""
        self._events = Events("metadata")

    async def run(self) -> None:
        """Follow the log until cancelled. The active controller is preferred, since it has records first."""
        while True:
            for peer in sorted(self._peers.values(), key=lambda peer: peer.peer_id != self._leader_id):
                if peer.connected and await self._follow_until_switch(peer):
                    break
            await asyncio.sleep(RETRY_BACKOFF)

    async def _follow_until_switch(self, peer: Peer) -> bool:
        """Follow one controller until the stream ends; return whether another controller is preferred."""
        try:
            async with asyncio.timeout(None) as end:
                self._followed = peer.peer_id, end
                await self._follow(peer)
        except TimeoutError:
            return True
        except UnknownRecordError:
            raise  # this release is too old for the cluster, and every controller has the same record
        except PeerError, KafkaError:
            pass
        finally:
            self._followed = None
        return False

    def prefer(self, leader_id: int) -> None:
        """Switch to the active controller.

        Another controller may be disconnected from the quorum, and get no records.
        """
        self._leader_id = leader_id
        if self._followed is not None and self._followed[0] != leader_id:
            (_, end) = self._followed
            self._followed = None
            end.reschedule(asyncio.get_running_loop().time())

    async def _follow(self, peer: Peer) -> None:
        self._pieces.clear()
        offset = self._loader.image.next_offset
        self._events.debug("feed.following", controller=peer.peer_id, offset=offset)
        async with contextlib.aclosing(peer.stream(METADATA_FEED, offset)) as items:
            async for item in items:
                if self._is_of_another_cluster(item.value):
                    peer.distrust("the controller has another cluster's metadata log")
                    return
                if not self._is_of_own_generation(peer, item.value):
                    return
                try:
                    self._take_voters(peer, item.value)
                    await self._take(item.value)
                except UnknownRecordError:
                    raise
                except (MalformedError, ValueError) as error:
                    # The records do not continue our image.
                    self._events.error("feed.malformed", controller=peer.peer_id, reason=str(error))
                    self._start_over()
                    return

    def _is_of_another_cluster(self, value: Any) -> bool:
        """Whether the item names another metadata log. Releases before 0.21.0 name none."""
        origin = value.get("origin") if isinstance(value, dict) else None
        own = self._metadata_id()
        return origin is not None and own is not None and origin != str(own)

    def _is_of_own_generation(self, peer: Peer, value: Any) -> bool:
        """False for a controller from before a recovery of the quorum.

        Raises BrokerSupersededError if the image is from before a recovery. Only a new registration tells the
        controller which leader epochs and producer ids are in use.
        """
        if not isinstance(value, dict) or "leader" not in value:
            return True
        generation = value.get("generation", 0)
        if self._loader.image.offset < 0 and self._published_offset is None:
            self._generation = max(self._generation, generation)
        elif generation > self._generation:
            raise BrokerSupersededError(
                f"The quorum was recovered, as controller {peer.peer_id} reports, and may lack metadata that "
                "this broker has seen. Start this node again."
            )
        return bool(generation == self._generation)

    def _take_voters(self, peer: Peer, value: Any) -> None:
        if isinstance(value, dict) and "voters" in value:
            listed = from_wire(_ListedVoters, value)
            voters = {node_id: (host, port) for node_id, host, port in listed.voters}
            self._on_voters(voters, listed.leader == peer.peer_id)

    def _start_over(self) -> None:
        """Restart with an empty image.

        Nothing is published until the image reaches the last published offset: until then, newer topics would
        look deleted.
        """
        self._published_offset = (
            self._loader.image.offset if self._published_offset is None else self._published_offset
        )
        self._loader = MetadataLoader()

    def _publish_if_caught_up(self) -> None:
        if self._published_offset is not None and self._loader.image.offset >= self._published_offset:
            self._published_offset = None
            self._loader.add_publisher(self._publisher)

    async def _apply(self, batches: list[CommittedBatch]) -> None:
        self._loader.on_batches(batches)
        self._publish_if_caught_up()
        self._bytes_since_pause += sum(batch_bytes(batch.records) for batch in batches)
        if self._bytes_since_pause >= METADATA_BYTES_PER_STEP:
            self._bytes_since_pause = 0
            await asyncio.sleep(0)  # the stream yields received items without a pause

    async def _take(self, value: Any) -> None:
        match value:
            case {"snapshot": bytes(piece), "next_offset": int(next_offset), "more": bool(more)}:
                self._pieces.append(piece)
                if not more:
                    snapshot = b"".join(self._pieces)
                    self._pieces = []
                    publish = await asyncio.to_thread(self._loader.load_snapshot, snapshot, next_offset)
                    publish()
                    self._publish_if_caught_up()
            case {"batches": list(batches)}:
                await self._apply([_batch(batch) for batch in batches])
            case {"leader": leader, "term": int(_)} if leader is None or isinstance(leader, int):
                if leader != self._leader_id:
                    self._leader_id = leader
                    self._on_leader(leader)
            case _:
                raise ValueError(f"not an item of a metadata feed: {str(value)[:100]}")


def _batch(value: Any) -> CommittedBatch:
    match value:
        case [int(first), int(term), list(records)]:
            return CommittedBatch(first, term, records)
        case _:
            raise ValueError(f"not a batch of a metadata feed: {str(value)[:100]}")
