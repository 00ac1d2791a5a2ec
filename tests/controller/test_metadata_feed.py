"""The feed of committed metadata, from a controller's endpoints to the image that a broker makes of it."""

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any
from uuid import UUID

import pytest

from kraft.server.broker.metadata.feed import MetadataFeed
from kraft.server.controller import endpoints
from kraft.server.transport.handshake import Identity, PeerSession
from kraft.server.transport.limits import DEFAULT_LIMITS
from kraft.server.transport.messages import CallReply
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from metadata.calls import METADATA_FEED
from metadata.controller.commands.all_commands import CreateTopics, NewTopic
from metadata.delta import MetadataDelta
from metadata.levels import CLUSTER_VERSION
from metadata.records import FeatureLevelRecord
from metadata.serde import UnknownRecordError, encode_record
from tests.controller.test_controller_service import ControllerNode, endpoints_of, with_broker

TOPICS = 6
PARTITIONS = 400
ITEM = 1500
"""Size of a feed item in bytes; two or three topics exceed it."""


@pytest.fixture(autouse=True)
def small_items(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shrink the feed's items: thousands of partitions fit into an item of the usual size."""
    monkeypatch.setattr(endpoints, "FEED_ITEM", ITEM)


class Follower:
    """A broker stub for the feed."""

    def __init__(self) -> None:
        self.images = 0
        self.offset = -1

    def on_metadata(self, delta: MetadataDelta) -> None:
        self.images += 1
        self.offset = delta.new.offset


async def items_of(node: ControllerNode) -> list[Any]:
    """The feed's items up to the newest record or the end of a snapshot."""
    handlers = Handlers(DEFAULT_LIMITS, on_bug=lambda error: None)
    endpoints_of(node).register(handlers)
    link = Link(PeerSession(bytes(16), b"", Identity(1, "a-cluster", "broker")), lambda: None)
    items: list[Any] = []
    async with aclosing(handlers.streams[METADATA_FEED](link, 0)) as replies:  # type: ignore[type-var]
        async for reply in replies:
            items.append(reply.value)
            if "snapshot" in reply.value and not reply.value.get("more"):
                return items
            for first_offset, _, records in reply.value.get("batches", ()):
                if first_offset + len(records) == node.service.image.next_offset:
                    return items
    raise AssertionError("the feed ended")


async def test_who_is_far_behind_gets_many_batches_together() -> None:
    quorum, node = await with_broker()
    for number in range(TOPICS):
        topic = NewTopic(f"topic-{number}", PARTITIONS, 1)
        await quorum.reply_of(node.service.execute(CreateTopics((topic,))))
    leader, *items = await items_of(node)
    origin = str(node.service.image.metadata_id)
    assert leader == {"leader": node.node_id, "term": node.service.leadership.term, "origin": origin}
    batches = [batch for item in items for batch in item["batches"]]
    assert 1 < len(items) < len(batches)
    expected = 0
    for first_offset, _, records in batches:
        assert first_offset == expected
        expected += len(records)
    assert expected == node.service.image.next_offset
    for item in items[:-1]:
        sizes = [sum(map(len, records)) for _, _, records in item["batches"]]
        assert sum(sizes[:-1]) < ITEM <= sum(sizes)


async def test_a_broker_takes_an_item_as_one_change() -> None:
    quorum, node = await with_broker()
    await quorum.reply_of(node.service.execute(CreateTopics((NewTopic("orders", 3, 1),))))
    follower = Follower()
    feed = MetadataFeed({}, follower, lambda: None, on_leader=lambda leader_id: None)
    items = await items_of(node)
    for item in items:
        await feed._take(item)
    assert follower.images == len(items) - 1 == 1
    assert follower.offset == node.service.image.offset


async def test_a_snapshot_comes_in_pieces_and_is_taken_as_one_change() -> None:
    quorum, node = await with_broker()
    for number in range(TOPICS):
        topic = NewTopic(f"topic-{number}", PARTITIONS, 1)
        await quorum.reply_of(node.service.execute(CreateTopics((topic,))))
    node.service.load_snapshot(node.service.take_snapshot()(), node.service.image.next_offset)()
    _, *pieces = await items_of(node)
    assert max(len(item["snapshot"]) for item in pieces) <= ITEM < len(node.service.take_snapshot()())
    follower = Follower()
    feed = MetadataFeed({}, follower, lambda: None, on_leader=lambda leader_id: None)
    for item in pieces:
        assert follower.images == 0
        await feed._take(item)
    assert follower.images == 1
    assert follower.offset == node.service.image.offset


async def test_a_snapshot_is_decoded_off_the_loop_and_shares_unchanged_topics(monkeypatch) -> None:
    quorum, node = await with_broker()
    follower = Follower()
    feed = MetadataFeed({}, follower, lambda: None, on_leader=lambda leader_id: None)
    images = []
    threads = []
    load = feed._loader.load_snapshot

    def load_and_note_thread(*arguments: Any) -> Any:
        threads.append(threading.current_thread())
        return load(*arguments)

    monkeypatch.setattr(feed._loader, "load_snapshot", load_and_note_thread)
    for name in ("old", "new"):
        await quorum.reply_of(node.service.execute(CreateTopics((NewTopic(name, 1, 1),))))
        snapshot = node.service.take_snapshot()()
        next_offset = node.service.image.next_offset
        await feed._take({"snapshot": snapshot, "next_offset": next_offset, "more": False})
        assert threads.pop() is not threading.current_thread()
        images.append(feed._loader.image)
    assert images[1] == node.service.image
    assert images[1].topics.by_name["old"] is images[0].topics.by_name["old"]


class Controller:
    """A link to a controller that sends `items`, then ends."""

    peer_id = 1
    connected = True

    def __init__(self, items: list[Any]) -> None:
        self._items = items

    async def stream(self, method: str, value: Any) -> AsyncIterator[CallReply]:
        assert method == METADATA_FEED
        for item in self._items:
            yield CallReply(item, b"")


async def test_a_broker_that_starts_over_publishes_no_older_image() -> None:
    """The broker would treat topics newer than the image as deleted, and delete their data."""
    quorum, node = await with_broker()
    for number in range(TOPICS):
        topic = NewTopic(f"topic-{number}", PARTITIONS, 1)
        await quorum.reply_of(node.service.execute(CreateTopics((topic,))))
    follower = Follower()
    feed = MetadataFeed({}, follower, lambda: None, on_leader=lambda leader_id: None)
    items = await items_of(node)
    await feed._follow(Controller(["no item of a feed"]))  # type: ignore[arg-type]
    await feed._follow(Controller([*items, "no item of a feed"]))  # type: ignore[arg-type]
    published = follower.images
    assert follower.offset == node.service.image.offset
    for end in range(2, len(items)):
        await feed._follow(Controller([*items[:end], "no item of a feed"]))  # type: ignore[arg-type]
        assert follower.images == published
    await feed._follow(Controller(items))  # type: ignore[arg-type]
    assert (follower.images, follower.offset) == (published + 1, node.service.image.offset)


async def test_a_level_of_a_newer_release_ends_the_feed() -> None:
    record = encode_record(FeatureLevelRecord(CLUSTER_VERSION, 99))
    feed = MetadataFeed({}, Follower(), lambda: None, on_leader=lambda leader_id: None)
    with pytest.raises(UnknownRecordError, match="start the node with the newer release"):
        await feed._follow_until_switch(Controller([{"batches": [[0, 1, [record]]]}]))  # type: ignore[arg-type]


@pytest.mark.parametrize("is_own", [True, False])
async def test_a_broker_takes_nothing_from_a_controller_of_another_cluster(is_own: bool) -> None:
    _, node = await with_broker()
    doubts: list[str] = []
    controller: Any = Controller(await items_of(node))
    controller.distrust = doubts.append
    follower = Follower()
    leaders = list[int | None]()
    own = node.service.image.metadata_id if is_own else UUID(int=7)
    await MetadataFeed({}, follower, lambda: own, leaders.append)._follow(controller)
    assert (bool(follower.images), bool(leaders), not doubts) == (is_own, is_own, is_own)


class Silent:
    """A link to a controller that sends nothing."""

    connected = True

    def __init__(self, peer_id: int) -> None:
        self.peer_id = peer_id
        self.followed = asyncio.Event()
        self.left = asyncio.Event()

    async def stream(self, method: str, value: Any) -> AsyncIterator[CallReply]:
        self.followed.set()
        try:
            await asyncio.get_running_loop().create_future()
            yield CallReply(None, b"")
        finally:
            self.left.set()


async def test_a_broker_leaves_a_controller_for_the_active_one() -> None:
    """The current controller may be disconnected from the quorum and never get updates."""
    standby = Silent(1)
    active = Silent(2)
    feed = MetadataFeed({1: standby, 2: active}, Follower(), lambda: None, on_leader=lambda leader_id: None)  # type: ignore[dict-item]
    following = asyncio.create_task(feed.run())
    async with asyncio.timeout(10):
        await standby.followed.wait()
        feed.prefer(2)
        feed.prefer(2)
        await active.followed.wait()
    feed.prefer(2)
    assert standby.left.is_set()
    assert not active.left.is_set()
    following.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await following
