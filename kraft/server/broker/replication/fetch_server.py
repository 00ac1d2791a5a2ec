"""Serves the followers of the partitions that this broker leads: a stream for each, and log comparisons."""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any

from kraft.process.clock import Clock
from kraft.server.broker.part import Part
from kraft.server.broker.replication.fetch_streams import STREAM, StreamSender
from kraft.server.broker.replication.fetcher_manager import CHECKSUMS
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.loading import when_at_hand
from kraft.server.stepping.pace import in_turns
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.channel import ServedChannel
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from logstore.disk.storage import StorageError
from logstore.log import EpochEnd
from logstore.segments.loads import Load
from metadata.image import EMPTY_IMAGE, MetadataImage
from replication.fetches.fetch_messages import decode_as
from replication.fetches.sessions import ReplicaSessions
from replication.fetches.streams import ReplyStream
from replication.replicas import Replicas
from replication.reused_epochs import ComparedBatch, leader_checksum

EPOCHS = "replica.epochs"
"""A call without which a follower of 0.20.0 does not fetch after a crash."""


class FetchServer(Part):
    """Answers followers. Registrations change, so `check_registered` is asked at each fetch of a stream."""

    def __init__(
        self,
        replicas: Replicas,
        clock: Clock,
        first_session_id: int,
        on_storage_failure: Callable[[BaseException], None],
        check_registered: Callable[[Link], None],
        on_presence: Callable[[int, bool], None] = lambda _follower, _present: None,
        usual_wait: float = inf,
    ) -> None:
        self._usual_wait = usual_wait
        self._replicas = replicas
        self._clock = clock
        self._check_registered = check_registered
        self._brokers = EMPTY_IMAGE.brokers
        self.fetched_at: dict[int, float] = {}
        """The time of each follower's last fetch."""
        self._links: dict[int, Link] = {}
        """The open link of each follower's last fetch."""
        self._on_presence = on_presence
        """Called with True before a follower's first fetch on a link, and with False when the link closes."""
        self._sessions = ReplicaSessions(first_session_id)
        self._on_storage_failure = on_storage_failure

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(CHECKSUMS, self.checksums)
        handlers.handle(EPOCHS, self.epochs)
        handlers.handle_channel(STREAM, self.stream)

    def stream(self, channel: ServedChannel) -> StreamSender:
        """Handle `STREAM`."""
        stream = ReplyStream(self._sessions, self._replicas.up_to_date, self._usual_wait)
        return StreamSender(channel, stream, self._clock, self._admit, self._on_storage_failure)

    def _admit(self, link: Link, now: float) -> None:
        self._check_registered(link)
        follower = link.peer_id
        self.fetched_at[follower] = now
        if self._links.get(follower) is not link:
            self._watch(link)

    def _watch(self, link: Link) -> None:
        """Count a follower as present for as long as this link is open."""
        follower = link.peer_id

        def closed() -> None:
            if self._links.get(follower) is link:
                del self._links[follower]
                self._on_presence(follower, False)

        self._links[follower] = link
        self._on_presence(follower, True)
        link.on_close(closed)

    async def checksums(self, _link: Link, value: Any) -> CallResult:
        """Handle `CHECKSUMS`. Raises KafkaError for a malformed request, StorageError."""
        found = []
        try:
            async for batch in in_turns(
                decode_as(value, list[ComparedBatch]), self._clock, WorkClass.REPLICATION
            ):
                checksum: int | EpochEnd = await when_at_hand(partial(self._checksum, batch))
                found.append(checksum)
        except StorageError as error:
            self._on_storage_failure(error)
            raise
        return CallResult(found)

    def epochs(self, _link: Link, value: Any) -> CallResult:
        """Handle `EPOCHS`: no range gets any epochs. Raises KafkaError for a malformed request."""
        return CallResult([[] for _ in decode_as(value, list[Any])])

    def _checksum(self, batch: ComparedBatch) -> int | EpochEnd | Load:
        leader = self._replicas.up_to_date((batch.topic_id, batch.partition))
        read = partial(leader_checksum, leader, batch)
        return read() if leader is None else leader.log.loads.attempt(batch, read)

    def metadata_received(self, image: MetadataImage) -> None:
        """End the sessions of brokers that are not registered any more."""
        if image.brokers is not self._brokers:
            self._brokers = image.brokers
            self._sessions.retain(tuple(image.brokers))
