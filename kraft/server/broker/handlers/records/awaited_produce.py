"""The response to a Produce request whose batches are appended, and may wait for replication."""

from collections.abc import Sequence
from functools import partial
from typing import Protocol

from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode
from kafkawire.produce import ProduceResult
from kafkawire.steps import Steps
from kraft.server.broker.network.dispatch import Request, continue_in_turns
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.stepping.budgets import PRODUCED_PARTITIONS_PER_STEP
from kraft.server.stepping.steps import clear_in_steps
from kraft.server.stepping.turns import Turns
from replication.leader import ReplicaRole
from replication.partition import LocalReplica


class ProduceResponses(Protocol):
    """Makes the parts of a Produce response, and its frame."""

    turns: Turns

    def failed(
        self, topic: TopicRef, partition: int, code: ErrorCode, message: str | None
    ) -> ProduceResult: ...

    def encode(
        self, listener: str, version: int, correlation_id: int, results: Sequence[ProduceResult]
    ) -> Sequence[ResponsePart]: ...

    def encode_in_steps(
        self, listener: str, version: int, correlation_id: int, results: Sequence[ProduceResult]
    ) -> Steps[bytes]: ...


class AwaitedProduce:
    """A request whose response waits for commits.

    The handler calls `wait_for` for each batch, then `respond_when_done`. Each partition later calls
    `acknowledged`, and the last of these calls sends the response.
    """

    __slots__ = (
        "_connection",
        "_correlation_id",
        "_deadline",
        "_errors",
        "_outstanding",
        "_responses",
        "_results",
        "_slot",
        "_version",
    )

    def __init__(
        self, responses: ProduceResponses, request: Request, deadline: float, results: list[ProduceResult]
    ) -> None:
        self._responses = responses
        self._connection = request.connection
        self._version = request.header.api_version
        self._correlation_id = request.header.correlation_id
        self._deadline = deadline
        self._outstanding = 0
        """The calls of `acknowledged` that are still to come."""
        self._slot: ResponseSlot | None = None
        self._results = results
        self._errors: dict[tuple[TopicRef, int], ErrorCode] = {}
        """Failures after the append, under the topic's name and under its id."""

    def wait_for(self, partition: LocalReplica, next_offset: int, role: ReplicaRole) -> None:
        """Wait until the records below `next_offset` are committed.

        `role` is the leader role that appended the batch. If the replica has stepped down since, other
        records may have replaced the batch.
        """
        if partition.role is not role and not partition.has_led_since(role):
            self._refuse(partition, ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return
        is_committed = partition.await_commit(next_offset, self._deadline, self)
        if not is_committed:
            self._outstanding += 1

    def respond_when_done(self, slot: ResponseSlot) -> None:
        """Send the response to `slot` as soon as no partition is awaited."""
        self._slot = slot
        if not self._outstanding:
            self._respond(slot)

    def acknowledged(self, partition: LocalReplica, error: ErrorCode) -> None:
        """End one wait: the batch is committed, or `error` says why not (see `DelayedProduce`)."""
        self._outstanding -= 1
        if error:
            self._refuse(partition, error)
        if not self._outstanding and self._slot is not None:
            # One change of the ISR may release thousands of requests.
            self._responses.turns.lane.call(partial(self._respond, self._slot))

    def _refuse(self, partition: LocalReplica, error: ErrorCode) -> None:
        for topic in (partition.topic, partition.key[0]):
            self._errors.setdefault((topic, partition.index), error)

    def _respond(self, slot: ResponseSlot) -> None:
        if self._errors or len(self._results) > PRODUCED_PARTITIONS_PER_STEP:
            continue_in_turns(self._responses.turns, self._connection, self._encode_in_steps(), slot.send)
        else:
            listener = self._connection.session.listener
            response = self._responses.encode(listener, self._version, self._correlation_id, self._results)
            self._connection.respond(slot, response)

    def _encode_in_steps(self) -> Steps[Sequence[ResponsePart]]:
        results = self._results
        listener = self._connection.session.listener
        if self._errors:
            for position, result in enumerate(results):
                if error := self._errors.get((result.topic, result.partition)):
                    results[position] = self._responses.failed(result.topic, result.partition, error, None)
                yield
        frame = yield from self._responses.encode_in_steps(
            listener, self._version, self._correlation_id, results
        )
        yield from clear_in_steps(results)
        return [frame]
