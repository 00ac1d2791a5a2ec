"""Records the requests and responses of share sessions as events, whichever code sends the requests."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from itertools import count
from typing import Any, NamedTuple, cast

from chaos.judge.history import Acknowledging, Acquired, Answered, Outcome, QueueEvent, Read, Verdict
from chaos.queues.queue import Queue, task_of
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import Connection, Dial, dial_tcp
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.sharing import deliveries

_VERDICTS = {1: Verdict.ACCEPT, 2: Verdict.RELEASE, 3: Verdict.REJECT, 4: Verdict.RENEW}
"""By acknowledgement type. A gap is left out: a record that a member takes for a gap counts as abandoned."""
_OUTCOMES = {
    ErrorCode.NONE: Outcome.ACKNOWLEDGED,
    ErrorCode.INVALID_RECORD_STATE: Outcome.REFUSED,
    ErrorCode.INVALID_REQUEST: Outcome.REFUSED,
    ErrorCode.SHARE_SESSION_NOT_FOUND: Outcome.REFUSED,
    ErrorCode.INVALID_SHARE_SESSION_EPOCH: Outcome.REFUSED,
}
"""After any other error, the acknowledgement may be stored."""


class Witness(NamedTuple):
    """A client of a queue, with its clock and the place for its events."""

    client: str
    queue: Queue
    now: Callable[[], float]
    note: Callable[[QueueEvent], None]


class TappedCluster(ClusterClient):
    """A client whose connections record the share sessions of one queue."""

    def __init__(
        self, witness: Witness, bootstrap: str, options: ClusterOptions, dial: Dial = dial_tcp
    ) -> None:
        super().__init__(bootstrap, options, dial)
        self.witness = witness
        self._numbers = count(1)

    async def connection(self, node_id: int, purpose: str = "") -> Connection:
        """See `ClusterClient`. The purpose of a share session begins with `share`."""
        if purpose.startswith("share"):
            return cast(Connection, await self.tap(node_id, purpose))
        return await super().connection(node_id, purpose)

    async def tap(self, node_id: int, purpose: str) -> Tap:
        """A connection for one share session."""
        return Tap(self.witness, await super().connection(node_id, purpose), node_id, next(self._numbers))


class _Call(NamedTuple):
    response: asyncio.Future[Any]
    key: ApiKey
    began: float
    acknowledgements: list[Acknowledging]


class Tap:
    """Stands for the `Connection` of one share session."""

    def __init__(self, witness: Witness, connection: Connection, broker: int, session: int) -> None:
        self.session = session
        self.connection = connection
        self._witness = witness
        self._broker = broker
        self._calls: deque[_Call] = deque()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.connection, name)

    def send(self, key: ApiKey, request: Any) -> asyncio.Future[Any]:
        """Send a ShareFetch or a ShareAcknowledge."""
        self._collect()
        began = self._witness.now()
        acknowledgements = list(self._acknowledgements(request))
        for acknowledgement in acknowledgements:
            self._witness.note(acknowledgement)
        response = self.connection.send(key, request)
        response.add_done_callback(self._collect)
        self._calls.append(_Call(response, key, began, acknowledgements))
        return response

    def _acknowledgements(self, request: Any) -> Iterator[Acknowledging]:
        client, queue, now, _ = self._witness
        for part in (part for topic in request.topics for part in topic.partitions):
            for batch in part.acknowledgement_batches:
                (kind,) = batch.acknowledge_types
                if (verdict := _VERDICTS.get(kind)) is not None:
                    offsets = tuple(range(batch.first_offset, batch.last_offset + 1))
                    index = part.partition_index
                    verdict = Verdict.GIVE_BACK if batch.is_given_back else verdict
                    yield Acknowledging(
                        client=client,
                        at=now(),
                        group=queue.group,
                        session=self.session,
                        partition=index,
                        offsets=offsets,
                        verdict=verdict,
                    )

    def _collect(self, _: object = None) -> None:
        while self._calls and self._calls[0].response.done():
            call = self._calls.popleft()
            if call.response.cancelled() or call.response.exception() is not None:
                self._calls.clear()  # later responses would be taken for this response
            else:
                self._record(call, call.response.result())

    def _record(self, call: _Call, response: Any) -> None:
        client, queue, now, note = self._witness
        is_fetch = call.key is ApiKey.SHARE_FETCH
        parts = [part for topic in response.responses for part in topic.partitions]
        codes = {
            part.partition_index: part.acknowledge_error_code if is_fetch else part.error_code
            for part in parts
        }
        for acknowledgement in call.acknowledgements:
            code = response.error_code or codes.get(acknowledgement.partition, ErrorCode.UNKNOWN_SERVER_ERROR)
            outcome = _OUTCOMES.get(ErrorCode.of(code), Outcome.UNKNOWN)
            note(
                Answered(
                    client=client,
                    at=now(),
                    group=queue.group,
                    session=self.session,
                    partition=acknowledgement.partition,
                    offsets=acknowledgement.offsets,
                    outcome=outcome,
                )
            )
        if is_fetch and (found := acquired_in(response, queue.topic).deliveries):
            reads = tuple(
                Read(
                    *delivery.partition,
                    delivery.offset,
                    task_of(delivery.key, delivery.value, delivery.headers),
                )
                for delivery in found
            )
            counts = tuple(delivery.count for delivery in found)
            note(
                Acquired(
                    client=client,
                    at=now(),
                    group=queue.group,
                    session=self.session,
                    broker=self._broker,
                    records=reads,
                    counts=counts,
                    began=call.began,
                )
            )


def acquired_in(response: Any, name: str) -> deliveries.Acquired:
    """The acquired offsets in a ShareFetch response of topic `name`."""
    everything = deliveries.Acquired([], [], [], "")
    for topic in response.responses:
        for part in topic.partitions:
            ranges = [
                (range(acquired.first_offset, acquired.last_offset + 1), acquired.delivery_count)
                for acquired in part.acquired_records
            ]
            index = part.partition_index
            place = deliveries.PartitionId(topic.topic_id, index)
            found = deliveries.read_acquired(part.records, ranges, TopicPartition(name, index), place, -1)
            everything.deliveries.extend(found.deliveries)
            everything.gaps.extend(found.gaps)
            everything.unreadable.extend(found.unreadable)
    return everything
