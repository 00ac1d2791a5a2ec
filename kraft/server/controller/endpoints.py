"""Serves commands, the metadata feed and the quorum state to other nodes, and tracks broker links.

A broker's link to the active controller shows that the broker is alive. When the link closes, the broker is
fenced unless it reconnects within `broker.disconnect.grace.ms`.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from functools import partial
from typing import Any

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.controller.service import ControllerService
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from kraft.system.shielding import shielded
from metadata.calls import (
    COMMAND_NUMBER,
    COMMAND_PREFIX,
    DESCRIBE_QUORUM,
    LONG_COMMAND_PREFIX,
    METADATA_FEED,
    QuorumDescription,
)
from metadata.controller.commands.all_commands import (
    COMMANDS,
    BrokerConnected,
    BrokerDisconnected,
    BrokerHeartbeat,
    Command,
    CommandSpec,
    RegisterBroker,
    RegisterBrokerReply,
    Reply,
)
from metadata.image import EMPTY_IMAGE, BrokerState, MetadataImage
from metadata.log import CommittedBatch
from metadata.pieces import from_pieces, to_pieces
from metadata.records import CommandId
from metadata.serde import from_wire, to_wire
from metadata.snapshot import encode_snapshot

FEED_ITEM = 64 * 1024
"""The target size of a metadata feed item, in bytes of records or snapshot."""


class _Snapshots:
    """Encodes snapshots for lagging brokers on a thread. Concurrent requests share one encoding."""

    def __init__(self) -> None:
        self._image = EMPTY_IMAGE
        self._encoded: asyncio.Future[bytes] | None = None

    async def of(self, image: MetadataImage) -> bytes:
        """The image as bytes."""
        if self._encoded is None or self._image is not image:
            self._image = image
            self._encoded = asyncio.ensure_future(asyncio.to_thread(encode_snapshot, image))
            self._encoded.add_done_callback(self._forget)
        return await shielded(self._encoded)

    def _forget(self, encoded: asyncio.Future[bytes]) -> None:
        if self._encoded is encoded:
            self._encoded = None


class ControllerEndpoints:
    """Registers the handlers of one controller node.

    `generation` returns the generation of the metadata log, which rises with each recovery of the quorum.
    """

    def __init__(
        self,
        service: ControllerService,
        describe_quorum: Callable[[], QuorumDescription],
        generation: Callable[[], int],
        on_heartbeat: Callable[[int], None],
        on_standby_heartbeat: Callable[[int], None],
    ) -> None:
        self._service = service
        self._describe_quorum = describe_quorum
        self._generation = generation
        self._on_heartbeat = on_heartbeat
        self._on_standby_heartbeat = on_standby_heartbeat
        self._links: dict[Link, int] = {}
        """All open links with their sequence numbers, oldest first."""
        self._opened = 0
        self._lost: dict[int, int] = {}
        """Brokers whose last link has closed, each with the count of links opened before the loss."""
        self._broker_epochs: dict[Link, int] = {}
        self._was_active = False
        self._changed = asyncio.Event()
        self._snapshots = _Snapshots()
        self._voters: dict[str, object] = {}
        """The feed's key `voters`, once the quorum is dynamic."""

    def register(self, handlers: Handlers) -> None:
        """Register the controller's methods in `handlers`."""
        for spec in COMMANDS.values():
            handlers.handle(COMMAND_PREFIX + spec.name, partial(self._command, spec))
            handlers.handle(LONG_COMMAND_PREFIX + spec.name, partial(self._long_command, spec))
        handlers.handle(DESCRIBE_QUORUM, self._quorum)
        handlers.handle_stream(METADATA_FEED, self._feed)

    # -- commands ---------------------------------------------------------------------------------

    async def _command(self, spec: CommandSpec, link: Link, value: Any) -> CallResult:
        command = from_wire(spec.command, value)
        return CallResult(to_wire(await self._execute(spec, link, command, _command_id(link, value))))

    async def _long_command(self, spec: CommandSpec, link: Link, value: Any) -> CallResult:
        if not self._service.active:
            raise self._service.not_active()
        finish = self._service.coding.finish
        command = await finish(from_pieces(spec.command, value))
        reply = await self._execute(spec, link, command, _command_id(link, value))
        return CallResult(await finish(to_pieces(reply)))

    async def _execute(
        self, spec: CommandSpec, link: Link, command: Command, command_id: CommandId | None
    ) -> Reply:
        broker_id = getattr(command, "broker_id", None)
        if broker_id is not None and broker_id != link.peer_id and spec.name != "UnregisterBroker":
            raise KafkaError(ErrorCode.INVALID_REQUEST, "a command in another broker's name")
        if command_id is not None:
            return await self._service.execute_once(command, command_id)
        if isinstance(command, BrokerHeartbeat) and not self._service.active:
            self._on_standby_heartbeat(command.broker_id)
        reply = await self._service.execute(command)
        match command, reply:
            case BrokerHeartbeat(), _:
                self._on_heartbeat(command.broker_id)
                self._associate(link, command.broker_epoch)
            case RegisterBroker(), RegisterBrokerReply():
                self._associate(link, reply.broker_epoch)
        return reply

    def _quorum(self, _link: Link, _value: Any) -> CallResult:
        if not self._service.active:
            raise self._service.not_active()
        return CallResult(to_wire(self._describe_quorum()))

    # -- brokers' links ---------------------------------------------------------------------------

    def linked_brokers(self) -> set[int]:
        """The registered brokers that have a link to this controller."""
        return {link.peer_id for link in self._links} & self._service.image.brokers.keys()

    def link_opened(self, link: Link) -> None:
        """Watch a link that another node has opened. The loss of a broker's last link may fence it."""
        self._opened += 1
        self._links[link] = self._opened
        self._lost.pop(link.peer_id, None)
        link.on_close(lambda: self._note_loss(link))

    def _note_loss(self, link: Link) -> None:
        del self._links[link]
        is_last = all(other.peer_id != link.peer_id for other in self._links)
        if is_last and link.peer_id in self._service.image.brokers:
            self._lost[link.peer_id] = self._opened

    def _take_over_links(self) -> None:
        """Apply the link openings and losses from before this controller became active.

        A broker has a link to every controller. The broker may need seconds to notice a silent active
        controller, so its open link counts as proof of life. A broker without a link may have died with that
        controller. However, a pause or isolation of this process also breaks all links. So a loss counts only
        if another node's link survived it.
        """
        for link, broker_epoch in tuple(self._broker_epochs.items()):
            self._observe(BrokerConnected(link.peer_id, broker_epoch))
        for link in [link for link in self._links if link not in self._broker_epochs]:
            broker = self._service.image.brokers.get(link.peer_id)
            if broker is None or broker.state is BrokerState.FENCED:
                continue
            if link.session.client.may_be(broker.incarnation.hex):  # not the link of a restarted broker
                self._associate(link, broker.epoch)
        others = [number for link, number in self._links.items() if link.peer_id != self._service.node_id]
        for broker_id, opened in self._lost.items():
            broker = self._service.image.brokers.get(broker_id)
            if broker is not None and any(number <= opened for number in others):
                self._observe(BrokerDisconnected(broker_id, broker.epoch))

    def _associate(self, link: Link, broker_epoch: int) -> None:
        if link.closed or self._broker_epochs.get(link) == broker_epoch:
            return
        if link not in self._broker_epochs:
            link.on_close(lambda: self._link_closed(link))
        self._broker_epochs[link] = broker_epoch
        self._observe(BrokerConnected(link.peer_id, broker_epoch))

    def _link_closed(self, link: Link) -> None:
        broker_epoch = self._broker_epochs.pop(link)
        still_there = any(
            other.peer_id == link.peer_id and epoch == broker_epoch
            for other, epoch in self._broker_epochs.items()
        )
        if not still_there:
            self._observe(BrokerDisconnected(link.peer_id, broker_epoch))

    def _observe(self, event: BrokerConnected | BrokerDisconnected) -> None:
        if self._service.active:
            self._service.execute(event).add_done_callback(_ignore_failure)

    def state_changed(self) -> None:
        """Follow the service's image and leadership."""
        if self._service.active and not self._was_active:
            self._take_over_links()
        self._was_active = self._service.active
        self._wake_feeds()

    # -- the feed ---------------------------------------------------------------------------------

    def publish_voters(self, voters: Sequence[object]) -> None:
        """Tell the brokers the voters of a dynamic quorum, in the form of `metadata.calls.QUORUM_VOTERS`."""
        self._voters = {"voters": voters}
        self._wake_feeds()

    def _wake_feeds(self) -> None:
        changed = self._changed
        self._changed = asyncio.Event()
        changed.set()

    async def _feed(self, _link: Link, value: Any) -> AsyncIterator[CallResult]:
        """Stream leader changes and batches from offset `value`.

        If the offset is too old, a snapshot comes first.
        """
        if not isinstance(value, int) or value < 0:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "a metadata feed begins at an offset")
        offset = value
        sent = None
        while True:
            changed = self._changed
            leadership = self._service.leadership
            if sent != (state := (leadership, self._voters, self._generation(), self._service.origin)):
                sent = state
                item = {"leader": leadership.leader_id, "term": leadership.term} | self._voters
                item["origin"] = sent[3]
                yield CallResult(item | {"generation": sent[2]} if sent[2] else item)
                continue  # no record may precede the news of its generation and origin
            image = self._service.image
            batches = self._service.batches_from(offset) if offset <= image.next_offset else []
            if batches is None:
                offset = image.next_offset
                for piece in _in_pieces(await self._snapshots.of(image), offset):
                    yield piece
                continue
            for together in _in_items(batches):
                offset = together[-1].first_offset + len(together[-1].records)
                yield CallResult(
                    {"batches": [[batch.first_offset, batch.term, [*batch.records]] for batch in together]}
                )
            if not batches:
                await changed.wait()


def _command_id(link: Link, value: Any) -> CommandId | None:
    """None for a command without a number, such as a heartbeat."""
    number = value.get(COMMAND_NUMBER) if isinstance(value, dict) else None
    if type(number) is not int or not link.peer_incarnation:
        return None
    return CommandId(link.peer_id, link.peer_incarnation, number)


def _in_items(batches: Sequence[CommittedBatch]) -> Iterator[Sequence[CommittedBatch]]:
    """Group batches into feed items of the target size, for brokers that are far behind."""
    first = 0
    size = 0
    for number, batch in enumerate(batches, 1):
        size += sum(map(len, batch.records))
        if size >= FEED_ITEM or number == len(batches):
            yield batches[first:number]
            first = number
            size = 0


def _in_pieces(snapshot: bytes, next_offset: int) -> Iterator[CallResult]:
    """Split a snapshot, which may exceed the message limit. Each piece says whether more follow."""
    for end in range(FEED_ITEM, len(snapshot) + FEED_ITEM, FEED_ITEM):
        piece = snapshot[end - FEED_ITEM : end]
        yield CallResult({"snapshot": piece, "next_offset": next_offset, "more": end < len(snapshot)})


def _ignore_failure(future: asyncio.Future[Any]) -> None:
    if not future.cancelled():
        future.exception()
