"""A member's share session with one broker, on a connection of its own.

A session has one request in flight, with one exception. kraft-node ends a waiting fetch when the connection's
next request arrives, so an acknowledgement is sent right behind such a fetch. Apache Kafka would let the
acknowledgement wait, so its fetches wait only briefly while the session holds locks.

The broker releases a session's records when the connection closes. Every failure therefore ends the same way:
the connection is closed, and the locks are in doubt or lost (see `locks`). A re-authentication could fail,
so the session moves to a new connection before its login expires (see `handover`).
"""

import asyncio
import logging
import math
from collections import deque
from collections.abc import Mapping
from concurrent.futures import Executor
from typing import Any, NamedTuple, Protocol

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.share_fetch import ShareFetchResponse
from kraft.client.cluster import ClusterClient, Leader
from kraft.client.connections import CONNECTION_FAILURES, Connection, DisconnectedError, failure_reason
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.events import GROUPS
from kraft.client.retries import Backoff, may_read_again
from kraft.client.sharing.acknowledgements import Acknowledgements
from kraft.client.sharing.capacity import Ask, Source
from kraft.client.sharing.deliveries import Acquired, Delivery, PartitionId, is_quickly_read, read_acquired
from kraft.client.sharing.handover import Handover
from kraft.client.sharing.locks import Locks
from kraft.client.sharing.membership import OWN_FEATURE
from kraft.client.sharing.requests import SessionRequests

_Fetched = ShareFetchResponse.ShareFetchableTopicResponse.PartitionData

_EXPIRED = "the lock has expired, as it does while the event loop is blocked or the process is paused"
_DISCONNECTED = "the connection to the broker was lost, which ends its locks"
_UNCLAIMED = "no leader has confirmed the lock within the lock time"
_NO_LOCK = frozenset({ErrorCode.INVALID_RECORD_STATE, ErrorCode.INVALID_REQUEST})
_NO_PARTITION = frozenset(
    {
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    }
)
_ALARM_STEP = 0.002
_ALARM_PAUSE = 0.05
"""Seconds between waiting fetches that end early without records: the step of the growth, and its end."""


class ShareOptions(msgspec.Struct, frozen=True):
    """A member's group, and the limits of its fetches.

    `max_wait` is seconds. `renews` must be false for a group with `share.renew.acknowledge.enable=false`.
    With `ignores_assignment`, the member fetches from all partitions of its topics. Leaders allow that, and
    no partition then depends on one busy member.

    A fetch that gets several records and leaves none behind is a sign of a steady stream. The next request
    to that broker then waits for `gather` seconds, so that it carries more records.

    `max_unpacked` limits the decompressed bytes of a partition's response. Further records are released.
    A `decoder` keeps large and compressed responses off the event loop.
    """

    group_id: str
    max_wait: float = 0.5
    max_bytes: int = 50 * 1024 * 1024
    renews: bool = True
    ignores_assignment: bool = False
    gather: float = 0.0
    max_unpacked: int | None = None
    decoder: Executor | None = None


class SessionOwner(Protocol):
    """The member, as its sessions see it."""

    cluster: ClusterClient
    options: ShareOptions
    member_id: str

    @property
    def awaits_results(self) -> bool: ...
    def wake(self, _: object = None, /) -> None: ...
    def delivered(self, session: ShareSession, deliveries: list[Delivery], /) -> None: ...
    def lost(self, deliveries: list[Delivery], reason: str, /) -> None: ...
    def held(self) -> None: ...
    def fetched(self, place: PartitionId, code: ErrorCode, /) -> None: ...
    def revalidate_leaders(self) -> None: ...
    def leader_of(self, place: PartitionId, /) -> Leader | None: ...
    def claims_in(self, place: PartitionId, /) -> int: ...


class _Sent(NamedTuple):
    response: asyncio.Future[Any]
    at: float
    acknowledgements: Acknowledgements
    ask: Ask | None
    """None for a ShareAcknowledge request."""
    decoded: dict[PartitionId, Acquired]
    """The records that the `decoder` has read."""


class ShareSession:
    """The owner calls `collect`, then `proceed`, after each event and at `next_event`. Neither call waits."""

    def __init__(self, owner: SessionOwner, broker: int, purpose: str, member_id: str) -> None:
        self.broker = broker
        self.purpose = purpose
        self.locks = Locks(asyncio.get_running_loop().time)
        self.wanted: Mapping[PartitionId, TopicPartition] = {}
        self.connecting: asyncio.Task[Connection] | None = None
        self._owner = owner
        self._requests = SessionRequests(owner.options.group_id, member_id, owner.options.max_bytes)
        self._names: Mapping[PartitionId, TopicPartition] = {}
        """The partitions of the latest fetch."""
        self._unreported: dict[PartitionId, None] = {}
        """The wanted partitions whose leader may still await this member's claims."""
        self._connection: Connection | None = None
        self._handover: Handover | None = None
        self._former_purpose = ""
        """The purpose of the connection that the session has left, until the broker knows that."""
        self._is_paused = False
        """Whether requests wait for the handover."""
        self._broken_at = -math.inf
        self._sent: deque[_Sent] = deque()
        self._backoff = Backoff(owner.cluster.options.retry)
        self._may_have_records = True
        self._must_look = False
        self._false_alarms = 0
        self._asked_at = -math.inf
        self._resumes_at = -math.inf
        self._waits_from = -math.inf
        self._check_at = math.inf

    @property
    def promised(self) -> int:
        """The number of records that the fetch in flight may acquire."""
        return self._sent[0].ask.records if self._sent and self._sent[0].ask else 0

    @property
    def is_waiting(self) -> bool:
        """Whether the request in flight is a fetch that waits for records."""
        return bool(self._sent and self._sent[0].ask and self._sent[0].ask.wait)

    @property
    def is_quiet(self) -> bool:
        """Whether no request is in flight, and no acknowledgement waits."""
        return not self._sent and not self.locks.unsent and not self.locks.is_pausing

    @property
    def is_drained(self) -> bool:
        """Whether the latest fetch has found fewer records than it asked for."""
        return not self.wanted or not (self._may_have_records or self._must_look)

    @property
    def is_open(self) -> bool:
        """Whether the broker may know this session, or has yet to learn that tasks are finished."""
        finishing = (
            delivery
            for delivery in self.locks.settled
            if delivery.outcome and not delivery.outcome.is_release
        )
        return self._requests.is_open or bool(self._sent) or any(finishing)

    @property
    def tasks(self) -> list[asyncio.Task[Connection] | None]:
        """The attempts to connect, for the owner to await when it closes."""
        return [self.connecting, None if self._handover is None else self._handover.connecting]

    def next_event(self, now: float) -> float:
        """The next time at which the session acts without a response."""
        times = (self._check_at, self._resumes_at, self._waits_from, *self.locks.next_events)
        if self._handover is not None:
            times += (self._handover.retry_at, self._handover.awaited_until)
        return min((moment for moment in times if moment > now), default=math.inf)

    def source(self, now: float) -> Source | None:
        """The session's state for `allot`; None if the session cannot fetch."""
        if self._connection is None or not self.wanted:
            return None
        unsent = self.locks.unsent
        is_promising = self._may_have_records or self._must_look or bool(unsent)
        is_ready = (
            not self._sent
            and not self._is_paused
            and now >= (self._resumes_at if is_promising else max(self._resumes_at, self._waits_from))
            and not (
                unsent and (self.locks.has_renewals or any(place not in self.wanted for place in unsent))
            )
        )
        holds_locks = bool(self.locks.partitions)
        return Source(self, is_ready, is_promising, self.is_own, holds_locks, self._asked_at)

    @property
    def is_own(self) -> bool:
        """Whether the session is connected to a kraft-node broker."""
        return self._connection is not None and OWN_FEATURE in self._connection.features

    def want(self, wanted: Mapping[PartitionId, TopicPartition]) -> None:
        """Replace the partitions to fetch from. The session must have got the member's locks there."""
        self._unreported = {
            place: None for place in wanted if place in self._unreported or place not in self.wanted
        }
        self.wanted = wanted

    def expect_records(self) -> None:
        """Look for records in a further fetch, which does not wait."""
        self._must_look = True

    # -- responses --------------------------------------------------------------------------------

    def collect(self, now: float) -> None:
        """Take the responses that have arrived; raises the KafkaError of a permanent failure."""
        try:
            if self.connecting is not None and self.connecting.done():
                connecting = self.connecting
                self.connecting = None
                self._connection = None if connecting.cancelled() else connecting.result()
                if self._connection is not None:
                    self._connection.on_lost.append(self._owner.wake)
            while self._sent and self._sent[0].response.done():
                self._take(self._sent.popleft(), now)
            self._check(now)
            self._hand_over(now)
        except CONNECTION_FAILURES as failure:
            self._start_over(failure, now)
        except KafkaError as error:
            if not may_read_again(error.code):
                self.drop(str(error))
                raise
            self._start_over(error.code, now)
        self._owner.lost(self.locks.give_up(now), _UNCLAIMED)
        self.locks.renew(now)

    def _check(self, now: float) -> None:
        """Notice a closed or a silent connection. A paused broker keeps its connections open."""
        connection = self._connection
        options = self._owner.cluster.options
        if connection is not None and not self._sent:
            self._check_at = math.inf
            if not connection.is_open and not self.wanted and not self.locks.partitions:
                self.drop("")
            elif not connection.is_open:
                raise DisconnectedError("the broker closed the connection")
        elif connection is not None and now >= self._check_at:
            first = self._sent[0]
            silent_from = max(first.at, connection.throttled_until) + (first.ask.wait if first.ask else 0)
            if now >= silent_from + options.request_timeout or not (self.wanted or self.locks.partitions):
                raise TimeoutError
            self._check_at = now + options.stall_check
            self._owner.revalidate_leaders()

    def _hand_over(self, now: float) -> None:
        """Move to a new connection if the login is about to expire."""
        if (old := self._connection) is not None:
            old.judge_login(now)
        if old is None or now < old.login_ages.replace_at or not (self.wanted or self.locks.partitions):
            self._cancel_handover()
            return
        if self._handover is None:
            cluster = self._owner.cluster
            # A lock is renewed after a third of its time. The last third is left for a re-authentication.
            patience = min(self.locks.duration / 3, cluster.options.request_timeout)
            awaited_until = max(now, old.login_ages.usable_until) + patience
            self._handover = Handover(cluster, self.broker, self._owner.wake, awaited_until)
        new = self._handover.successor(now)
        if new is None or self._sent:
            self._is_paused = old.login_ages.usable_until <= now < self._handover.awaited_until
            return
        self._former_purpose = self.purpose
        self.purpose = self._handover.purpose
        self._connection = new
        self._handover = None
        self._is_paused = False
        new.on_lost.append(self._owner.wake)
        new.judge_login(now)
        self._forget_share_session()
        self._announce(now)

    def _cancel_handover(self) -> None:
        if self._handover is not None:
            self._handover.cancel()
            self._handover = None
            self._is_paused = False

    def _close_former_connection(self) -> None:
        if self._former_purpose:
            self._owner.cluster.close_purpose(self._former_purpose)
            self._former_purpose = ""

    def _start_over(self, cause: ErrorCode | OSError, now: float) -> None:
        self._disconnect()
        self._broken_at = now
        reason = cause.name if isinstance(cause, int) else failure_reason(cause)
        self._owner.lost(self.locks.disconnect(now), f"broker {self.broker}: {reason}")
        self._rest(ApiKey.SHARE_FETCH, cause, now)
        self._owner.revalidate_leaders()

    def _rest(self, key: ApiKey, cause: ErrorCode | OSError, now: float) -> None:
        subject = f"group {self._owner.options.group_id} at broker {self.broker}"
        self._owner.cluster.events.retry(key, subject, cause, self._backoff)
        self._resumes_at = now + self._backoff.fail(now)

    def drop(self, reason: str) -> None:
        """Close the connection, and report the open deliveries as lost."""
        self._disconnect()
        self.locks.grace = None
        self._owner.lost(self.locks.lose(), reason)

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._cancel_handover()
        self._close_former_connection()
        for sent in self._sent:
            sent.response.cancel()
        self._sent.clear()
        self._forget_share_session()
        self._connection = None
        self._check_at = math.inf

    def _forget_share_session(self) -> None:
        self._requests.reset()
        self._unreported = dict.fromkeys(self.wanted)
        self._may_have_records = True

    def _take(self, sent: _Sent, now: float) -> None:
        response = sent.response.result()
        if response.error_code:
            raise KafkaError(ErrorCode.of(response.error_code), response.error_message or "")
        self._close_former_connection()
        if response.acquisition_lock_timeout_ms > 0 and self._owner.options.renews:
            self.locks.set_duration(response.acquisition_lock_timeout_ms / 1000)
        if sent.ask is not None:
            lost = self.locks.set_grace(response.claim_grace_ms / 1000)
            self._owner.lost(lost, f"broker {self.broker} does not take over locks")
        results = _by_partition(response)
        for place in sent.acknowledgements:
            if (result := results.get(place)) is None:
                code = ErrorCode.UNKNOWN_SERVER_ERROR
            else:
                code = ErrorCode.of(result.acknowledge_error_code if sent.ask else result.error_code)
            self._acknowledged(place, sent, code, now)
        if now >= self._resumes_at:
            self._backoff.reset()
        if sent.ask is not None and self._names:
            self._note_supply(sent, sent.ask, self._acquire(results, sent, now), now)

    def _acknowledged(self, place: PartitionId, sent: _Sent, code: ErrorCode, now: float) -> None:
        listed = sent.acknowledgements[place]
        if code is ErrorCode.NONE:
            self.locks.reached(place)
            if self.locks.confirm(listed, sent.at, self._epoch_of(place)):
                self._owner.held()
        elif code in _NO_LOCK:
            self.locks.reached(place)
            self._owner.lost(self.locks.refuse(place, listed), self._why_unlocked(now))
        elif code in _NO_PARTITION or (code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS and self.locks.grace):
            self._doubt(place, code, now)
        elif code is ErrorCode.UNKNOWN_TOPIC_ID or not may_read_again(code):
            self._owner.lost(self.locks.lose([place]), f"broker {self.broker}: {code.name}")
            self._owner.revalidate_leaders()
        else:  # the broker could not store the acknowledgements, and has undone them
            self.locks.repeat(place, listed)
            self._rest(ApiKey.SHARE_ACKNOWLEDGE, code, now)

    def _why_unlocked(self, now: float) -> str:
        """The reason for a lock that the broker no longer knows."""
        was_claimed = self.locks.can_claim and now < self._broken_at + self.locks.duration
        return _DISCONNECTED if was_claimed else _EXPIRED

    def _doubt(self, place: PartitionId, code: ErrorCode, now: float) -> None:
        self._owner.lost(self.locks.doubt([place], now), f"broker {self.broker}: {code.name}")
        if place in self.wanted:
            self._unreported[place] = None
        if code in _NO_PARTITION:
            self._owner.revalidate_leaders()

    def _epoch_of(self, place: PartitionId) -> int:
        """The leader epoch of this session's broker; -1 if the metadata name another leader, or none."""
        leader = self._owner.leader_of(place)
        return leader.epoch if leader is not None and leader.node_id == self.broker else -1

    def _acquire(self, results: Mapping[PartitionId, _Fetched], sent: _Sent, now: float) -> int | None:
        """Hand out a fetch's records. Returns their number, or None if there were only other offsets."""
        deliveries = list[Delivery]()
        has_others = False
        # A partition that a response leaves out has succeeded without records, which is seldom news.
        places = self._names if self._owner.awaits_results else filter(self._names.__contains__, results)
        for place in places:
            name = self._names[place]
            result = results.get(place)
            self._owner.fetched(place, code := ErrorCode.of(0 if result is None else result.error_code))
            if code in _NO_PARTITION:
                self._doubt(place, code, now)
            if result is not None and result.acquired_records:
                acquired = sent.decoded.get(place) or self._read(result, name, place)
                epoch = self._epoch_of(place)
                lost = self.locks.acquire(place, acquired, now, now - sent.at, epoch)
                self._owner.lost(lost, self._why_unlocked(now))
                if epoch < 0 and self.locks.grace:  # the member may have reported to a successor already
                    self._doubt(place, ErrorCode.NOT_LEADER_OR_FOLLOWER, now)
                deliveries += acquired.deliveries
                has_others |= bool(acquired.gaps or acquired.unreadable)
                if acquired.unreadable:
                    text = "cannot read %s-%d from offset %d: %s"
                    first = acquired.unreadable[0].start
                    self._owner.cluster.events.log(
                        GROUPS, logging.ERROR, text, *name, first, acquired.problem
                    )
        if deliveries:
            self._owner.delivered(self, deliveries)
        return None if has_others else len(deliveries)

    def _read(self, result: _Fetched, name: TopicPartition, place: PartitionId) -> Acquired:
        ranges = [
            (range(acquired.first_offset, acquired.last_offset + 1), acquired.delivery_count)
            for acquired in result.acquired_records
        ]
        limit = self._owner.options.max_unpacked
        return read_acquired(result.records, ranges, name, place, self.broker, limit)

    async def _read_aside(
        self, pending: asyncio.Future[ShareFetchResponse], decoded: dict[PartitionId, Acquired]
    ) -> ShareFetchResponse:
        response = await pending
        run = asyncio.get_running_loop().run_in_executor
        for place, result in _by_partition(response).items():
            if place in self._names and result.acquired_records and not is_quickly_read(result.records):
                decoder = self._owner.options.decoder
                decoded[place] = await run(decoder, self._read, result, self._names[place], place)
        return response

    def _note_supply(self, sent: _Sent, ask: Ask, count: int | None, now: float) -> None:
        """Guess whether the broker has more records. Waits that end early without records are paced."""
        was_interrupted = bool(self._sent)
        if ask.records:
            self._may_have_records = count is None or count >= ask.records
        else:
            self._may_have_records = not was_interrupted and now < sent.at + ask.wait
        if (gather := self._owner.options.gather) and 1 < (count or 0) < ask.records:
            self._resumes_at = max(self._resumes_at, now + gather)
        if count != 0 or now - sent.at > _ALARM_PAUSE:
            self._false_alarms = 0
            self._waits_from = -math.inf
        elif ask.wait and not was_interrupted:
            self._waits_from = sent.at + min(_ALARM_PAUSE, _ALARM_STEP * self._false_alarms)
            self._false_alarms += 1

    # -- requests ---------------------------------------------------------------------------------

    def proceed(self, ask: Ask | None, now: float, *, recall: bool) -> None:
        """Send the next request, if any. With `recall`, the capacity of a waiting fetch is needed back."""
        try:
            if now < self._resumes_at or self._is_paused:
                return
            if self._connection is None:
                if (self.wanted or self.locks.partitions) and self.connecting is None:
                    connect = self._owner.cluster.connection(self.broker, self.purpose)
                    self.connecting = asyncio.create_task(connect)
                    self.connecting.add_done_callback(self._owner.wake)
            elif not self._requests.is_open and self.locks.partitions:
                self._announce(now)
            elif ask is not None:
                taken = self.locks.take()
                self._names = self.wanted
                self._asked_at = now
                self._may_have_records = self._may_have_records or self._must_look
                self._must_look = False
                self._fetch(ask, taken, now)
            elif self._must_interrupt(recall=recall) if self._sent else self.locks.unsent:
                taken = self.locks.take()
                self._send(ApiKey.SHARE_ACKNOWLEDGE, self._requests.acknowledge(taken), now, taken)
            elif self._unreported and not self._sent and self._due_reports():
                self._announce(now)
        except CONNECTION_FAILURES as failure:
            self._start_over(failure, now)

    def _announce(self, now: float) -> None:
        """Fetch no records: only a fetch reports, or opens a share session for claims."""
        self._names = {}
        self._fetch(Ask(0, 0.0), {}, now)

    def _fetch(self, ask: Ask, taken: Acknowledgements, now: float) -> None:
        reports = {
            place: (self._owner.member_id, self.locks.claims_in(place)) for place in self._due_reports()
        }
        for place in reports:
            del self._unreported[place]
        self._send(
            ApiKey.SHARE_FETCH, self._requests.fetch(self.wanted, ask, taken, reports), now, taken, ask
        )

    def _due_reports(self) -> list[PartitionId]:
        if not self._unreported or not self.is_own or self.locks.grace == 0:
            return []
        # After a change of ranks, another session has locks too. The leader then takes its whole grace.
        decided = filter(self.locks.is_decided, self._unreported)
        return [place for place in decided if self.locks.claims_in(place) == self._owner.claims_in(place)]

    def _must_interrupt(self, *, recall: bool) -> bool:
        if len(self._sent) > 1 or not self.is_waiting or not self.is_own:
            return False
        is_recalled = self._must_look or (recall and self.promised > 0)
        return bool(self.locks.unsent) or is_recalled or self._names != self.wanted

    def end(self, now: float) -> None:
        """Close the share session. The session must be quiet, and want no partitions."""
        try:
            self._send(ApiKey.SHARE_ACKNOWLEDGE, self._requests.close(), now, {})
        except CONNECTION_FAILURES as failure:
            self.drop(failure_reason(failure))

    def _send(
        self, key: ApiKey, request: object, now: float, taken: Acknowledgements, ask: Ask | None = None
    ) -> None:
        assert self._connection is not None
        response = self._connection.send(key, request)
        pending = response
        decoded: dict[PartitionId, Acquired] = {}
        if ask is not None and self._owner.options.decoder is not None:
            response = asyncio.create_task(self._read_aside(pending, decoded))
            response.add_done_callback(lambda _: pending.cancel())  # the task may never have begun
        response.add_done_callback(self._owner.wake)
        self._sent.append(_Sent(response, now, taken, ask, decoded))
        delay = self._connection.throttle_left + (ask.wait if ask else 0)
        self._check_at = now + delay + self._owner.cluster.options.stall_check


def _by_partition(response: Any) -> dict[PartitionId, Any]:
    return {
        PartitionId(topic.topic_id, partition.partition_index): partition
        for topic in response.responses
        for partition in topic.partitions
    }
