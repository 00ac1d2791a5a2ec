"""An acks=all Produce request whose batches are appended and wait for replication."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode
from kafkawire.produce import ProduceResult
from kraft.broker.network.connection import ResponseSlot
from kraft.broker.network.dispatch import Request
from kraft.broker.network.outgoing import ResponsePart
from replication.leader import ReplicaRole
from replication.partition import LocalReplica


class ProduceResponses(Protocol):
    """Makes the parts of a Produce response, and its frame."""

    def failed(
        self, topic: TopicRef, partition: int, code: ErrorCode, message: str | None
    ) -> ProduceResult: ...

    def encode(
        self, listener: str, version: int, correlation_id: int, results: Sequence[ProduceResult]
    ) -> Sequence[ResponsePart]: ...


class AwaitedProduce:
    """A pending acks=all request, which completes with its last partition (see `Acknowledgement`)."""

    __slots__ = (
        "_connection",
        "_correlation_id",
        "_deadline",
        "_left",
        "_positions",
        "_reply",
        "_responses",
        "_results",
        "_version",
    )

    def __init__(
        self, responses: ProduceResponses, request: Request, deadline: float, results: list[ProduceResult]
    ) -> None:
        self._responses = responses
        self._connection = request.connection
        self._version = request.version
        self._correlation_id = request.header.correlation_id
        self._deadline = deadline
        self._left = 0
        self._reply: ResponseSlot | None = None
        self._results = results
        self._positions: dict[tuple[TopicRef, int], list[int]] | None = None
        """Positions in the results by partition; built at the first failure."""

    def on(self, partition: LocalReplica, next_offset: int, role: ReplicaRole) -> None:
        """Wait until the records below `next_offset` are committed.

        `role` is the leader role that appended the batch; under a later role, other records may have replaced
        the batch.
        """
        if partition.role is not role:
            self._refuse(partition, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        elif not partition.await_commit(next_offset, self._deadline, self):
            self._left += 1

    def begin(self, reply: ResponseSlot | None) -> bool:
        """Return True if the response is deferred; it then goes to `reply`, if given."""
        if not self._left:
            return False
        self._reply = reply or self._connection.defer(hold=False)
        return True

    def acknowledged(self, partition: LocalReplica, error: ErrorCode) -> None:
        self._left -= 1
        if error:
            self._refuse(partition, error)
        if not self._left and self._reply is not None:
            listener = self._connection.listener
            self._reply.send(
                self._responses.encode(listener, self._version, self._correlation_id, self._results)
            )

    def _refuse(self, partition: LocalReplica, error: ErrorCode) -> None:
        if self._positions is None:
            self._positions = {}
            for position, result in enumerate(self._results):
                self._positions.setdefault((result.topic, result.partition), []).append(position)
        for topic in (partition.topic, partition.key[0]):
            for position in self._positions.pop((topic, partition.index), ()):
                self._results[position] = self._responses.failed(topic, partition.index, error, None)
