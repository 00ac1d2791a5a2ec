"""A lane is a producer's queue for one partition: waiting batches, batches in flight, and retries.

Up to `MAX_IN_FLIGHT` batches are in flight, because a leader remembers five batches per producer. Responses
are handled in order. After a retriable error the lane looks up the leader and resends all unacknowledged
batches, with the same order and sequence numbers. The leader drops duplicates (KIP-98, KIP-360).

A leader accepts any sequence number from a producer that it does not know. So the first batch of an epoch,
or after `_LONG_IDLE` seconds, goes alone: otherwise the second batch could overtake a refused first batch.

When another cluster has replaced the lane's cluster, the waiting batches go there under a new producer id.
Batches that were sent already fail with an unknown outcome: the new cluster may be a restored copy that has
them.
"""

import asyncio
from collections import deque
from contextlib import suppress

from kafkawire.apis import ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError, error_name
from kafkawire.priorities import DELAY_PREFIX
from kafkawire.produce import ProduceResult
from kafkawire.records import NewRecord
from kraft.client.cluster import Backoff, Leader
from kraft.client.errors import closed, replaced
from kraft.client.producing.batch_queue import BatchQueue
from kraft.client.producing.batches import Delivery, PendingBatch, Producer
from kraft.client.producing.context import Acknowledged, LaneContext, ProducerOptions, ignore
from kraft.client.producing.dispatcher import Cause, Dispatcher, Wait
from kraft.client.retries import FIRST_BACKOFF

__all__ = ["MAX_IN_FLIGHT", "Acknowledged", "Lane", "LaneContext", "ProducerOptions", "closed", "ignore"]

MAX_IN_FLIGHT = 5
_MAX_EPOCH = 0x7FFF
_LONG_IDLE = 60.0

_STORED = (ErrorCode.NONE, ErrorCode.DUPLICATE_SEQUENCE_NUMBER)
_TOO_LARGE = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
_BAD_RECORDS = (*_TOO_LARGE, ErrorCode.INVALID_RECORD, ErrorCode.INVALID_TIMESTAMP)
_BAD_SEQUENCE = (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID)
_DENIED = (
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    ErrorCode.POLICY_VIOLATION,
)


class Lane:
    """All batches of one partition that are not acknowledged, oldest first.

    A lane only decides. Its `dispatcher` sends, waits and pauses for all lanes of the producer.
    """

    def __init__(
        self, context: LaneContext, topic: str, partition: int, dispatcher: Dispatcher[Lane] | None = None
    ) -> None:
        self.topic = topic
        self.partition = partition
        self._context = context
        self._dispatcher = dispatcher or Dispatcher(context)
        self._storage_refusal = float("-inf"), ""
        """Loop time and reason of the last KAFKA_STORAGE_ERROR, which may explain a timeout."""
        options = context.options
        transactional = context.transactional_id is not None
        self.queue = BatchQueue(
            options.batch_size, options.compression, context.released, transactional=transactional
        )
        self._waiting = self.queue.waiting
        self._sealed = self.queue.sealed
        self.in_flight: deque[Wait] = deque()
        """The unanswered requests, for the oldest sealed batches."""
        self.holder: asyncio.Task[None] | Wait | None = None
        """What the lane waits for before it sends again."""
        self.failure: KafkaError | None = None
        """The error that the lane raises instead of taking records."""
        self._window = 1
        self._epoch_bumps = 0
        self._replacements = context.cluster.replacements
        self._seen_topic = context.cluster.topics.get(topic)
        """The topic's metadata when the lane began, or last had a leader."""
        self._leader: Leader | None = None
        self._failed_leader: Leader | None = None
        self._refusal: tuple[KafkaError, ProduceResult] | None = None
        """The refusal of the oldest batch, while the responses to later batches are awaited."""
        self._refused_with = 0
        """The number of those later batches."""
        self._retries: Backoff | None = None
        self._lookups: Backoff | None = None
        self._is_hurried = False
        self._is_identified = False
        """Whether the batches have their producer id and epoch. An empty lane asks for both again."""
        self._has_ended = False
        self._last_progress = 0.0
        self._waiters: list[asyncio.Future[None]] = []

    # -- for the producer -------------------------------------------------------------------------

    @property
    def batch_is_full(self) -> bool:
        """True if at least one whole batch waits."""
        return len(self._waiting) > 1

    @property
    def is_filling(self) -> bool:
        """True if the only waiting batch still takes records."""
        return bool(self._waiting) and not self.batch_is_full

    @property
    def pending_records(self) -> int:
        """The number of records that are waiting or in flight."""
        return sum(len(batch.records) for batch in self.queue)

    @property
    def is_empty(self) -> bool:
        """True if every added record is acknowledged or has failed."""
        return not self._waiting and not self._sealed

    def add(self, record: NewRecord, size: int, compression: Compression | None = None) -> Delivery:
        """Append a record of `size` bytes. Another codec begins a batch. A failed lane raises its error."""
        differs = self._waiting and self._waiting[-1].compression is not compression
        batch = self.batch_for(self.queue.room + 1 if differs else size)
        batch.compression = compression
        return batch.add(record, size)

    def batch_for(self, size: int, *, lingers: bool = True) -> PendingBatch:
        """The newest batch if `size` more bytes fit, else a new batch. A failed lane raises its error.

        Without `lingers`, the caller must call `hurry` or `linger` next.
        """
        if self.failure is not None:
            raise self._report(self.failure)
        if size > self.queue.room:
            self._waiting.append(PendingBatch())
            self._dispatcher.active[self] = None
            if len(self._waiting) > 1:
                self._dispatcher.offer(self)
            if lingers:
                self.linger()
        return self._waiting[-1]

    def linger(self) -> None:
        """Send the waiting batches within the linger time."""
        if not self._is_hurried:
            self._dispatcher.linger(self)

    def hurry(self) -> None:
        """Send waiting batches without lingering."""
        if self._waiting:
            self._is_hurried = True
            if self.may_send:
                self._dispatcher.offer(self)

    async def drained(self) -> None:
        """Wait until the lane is empty. A failed lane raises its error."""
        while not self.is_empty:
            await self._emptied()
        if self.failure is not None:
            raise self._report(self.failure)

    async def _emptied(self) -> None:
        self.hurry()
        self._is_hurried = True  # also for the records that are added meanwhile
        self._waiters.append(waiter := asyncio.get_running_loop().create_future())
        await waiter

    def _report(self, failure: KafkaError) -> KafkaError:
        """Return the failure for raising. Outside transactions, a running lane then takes records again."""
        if not self._has_ended:
            self.failure = None
            self._dispatcher.active.pop(self, None)
        return failure

    async def abandon(self, error: KafkaError, patience: float) -> None:
        """End the lane. Unsent batches fail with `error`; batches in flight get `patience` seconds."""
        self.failure = error
        self._has_ended = True
        self.queue.fail_waiting(error)
        if self._sealed and patience > 0:
            with suppress(TimeoutError):
                async with asyncio.timeout(patience):
                    await self._emptied()
        self.stop(error)

    def stop(self, error: KafkaError) -> None:
        """End the lane at once, and fail all its batches."""
        self.failure = error
        self._has_ended = True
        self._fail_all(error)

    def restart(self, error: KafkaError) -> None:
        """Fail all batches of an isolating lane at once. The lane takes later records."""
        if self._sealed:  # their sequence numbers are lost
            self._epoch_bumps = min(self._epoch_bumps + 1, _MAX_EPOCH)
        self._fail_all(error)

    def _fail_all(self, error: KafkaError) -> None:
        self.in_flight.clear()
        self.holder = None
        self._refusal = None
        self.queue.fail_all(error)
        self._rest()

    def _rest(self) -> None:
        """Note that the lane is empty."""
        self._is_identified = False
        self._is_hurried = False
        self._retries = None
        self._lookups = None
        if self.failure is None:
            self._dispatcher.active.pop(self, None)
        while self._waiters:
            if not (waiter := self._waiters.pop()).done():
                waiter.set_result(None)

    # -- for the dispatcher -----------------------------------------------------------------------

    @property
    def may_send(self) -> bool:
        """Whether a batch is due. A partial batch waits while others are in flight, and grows meanwhile."""
        flying = len(self.in_flight)
        if flying >= self._window or self.holder is not None or self._refusal is not None:
            return False
        waiting = len(self._waiting)
        return flying < len(self._sealed) or waiting > 1 or (waiting == 1 and self._is_hurried and not flying)

    @property
    def deadline(self) -> float:
        """The loop's time at which the batches fail, unless the lane makes progress."""
        return self._last_progress + self._context.options.delivery_timeout

    @property
    def has_new_leader(self) -> bool:
        """Whether the metadata no longer name the leader to which the lane sends."""
        return self._context.cluster.known_leader(self.topic, self.partition) != self._leader

    @property
    def doubts_leader(self) -> bool:
        """Whether the metadata name no leader, or the leader that has failed."""
        return self._context.cluster.known_leader(self.topic, self.partition) in (None, self._failed_leader)

    @property
    def is_gone(self) -> bool:
        """Whether the topic was recreated without this partition. Under the same id, a broker may lag."""
        cluster = self._context.cluster
        known = cluster.topics.get(self.topic)
        if known is None or self._seen_topic is None:
            return False
        if self._replacements != cluster.replacements and self._context.transactional_id is None:
            return False  # the rules for a new cluster apply
        return known.topic_id != self._seen_topic.topic_id and self.partition >= len(known.partitions)

    def prepare(self, now: float) -> bool:
        """Get ready for a first request. False means that the lane needs `identify`, or has failed."""
        context = self._context
        # A transaction stays with its producer id, which a new cluster's coordinator then refuses.
        if self._replacements != context.cluster.replacements and context.transactional_id is None:
            self._leave_former_cluster()
        if not self._is_identified and not self.is_empty and (identity := context.known_identity()):
            self.identify(identity, now)
        return self._is_identified

    def _leave_former_cluster(self) -> None:
        """Fail the batches that were sent. Unless the lane is isolating, later batches fail too."""
        self._replacements = self._context.cluster.replacements
        error = replaced(f"{self.topic}-{self.partition}")
        if self._sealed and not self._context.isolating:
            self.give_up(error)
        else:
            self.queue.unseal(0, error)
            self._begin_anew()

    def _begin_anew(self) -> None:
        """Send the remaining batches at once, under the present producer id and epoch."""
        self._is_identified = False
        self._is_hurried = True
        if self.is_empty:
            self._rest()

    def identify(self, identity: Producer, now: float) -> None:
        """Give the batches their producer id and epoch, and start the time of their delivery."""
        if self._epoch_bumps:
            identity = Producer(identity.producer_id, identity.epoch + self._epoch_bumps)
        if self.queue.identify(identity) or now - self._last_progress > _LONG_IDLE:
            self._window = 1
        self._last_progress = now
        self._is_identified = True

    def choose_leader(self) -> Leader | None:
        """The leader for the next requests, from the cached metadata."""
        cluster = self._context.cluster
        self._leader = cluster.known_leader(self.topic, self.partition)
        if self._leader is not None:
            self._seen_topic = cluster.topics.get(self.topic, self._seen_topic)
        return self._leader

    def next_batch(self) -> bytes | None:
        """The bytes of the batch that is due. None if the batch cannot be encoded, which fails the lane."""
        flying = len(self.in_flight)
        if flying == len(self._sealed):
            try:
                self.queue.seal()
            except Exception as mistake:  # noqa: BLE001 - the root of the lane's work; its senders get the error
                self.give_up(mistake)
                return None
            if not self._waiting and not self._waiters:
                self._is_hurried = False
        return self._sealed[flying].encoded

    def note_sent(self, request: Wait) -> None:
        """Note that the `next_batch` leaves in a request."""
        self._sealed[len(self.in_flight)].attempts += 1
        self.in_flight.append(request)

    def note_progress(self, moment: float) -> None:
        """Let the time of delivery count from `moment`, if that is later."""
        self._last_progress = max(self._last_progress, moment)

    def take_result(self, result: ProduceResult, now: float) -> ErrorCode | None:
        """Handle the result of the oldest request. Returns the error code if the lane must retry."""
        self.in_flight.popleft()
        try:
            if self._refusal is not None:
                if result.error_code in _BAD_RECORDS + _BAD_SEQUENCE:
                    self._sealed[self._refused_with - len(self.in_flight)].attempts -= 1
            elif result.error_code in _STORED:
                self._acknowledge(-1 if result.error_code else result.base_offset, now)
            elif (code := ErrorCode.of(result.error_code)).retriable:
                if code is ErrorCode.KAFKA_STORAGE_ERROR:
                    self._storage_refusal = now, result.error_message or code.name
                elif code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:  # no log has taken the batch
                    self._sealed[0].attempts -= 1
                return code
            else:
                self._note_refusal(code, result)
            if self._refusal is not None and not self.in_flight:
                self._recover(*self._refusal)
        except Exception as failure:  # noqa: BLE001 - the root of the lane's work; its senders get the error
            self.give_up(failure)
        if not self._sealed and not self._waiting:
            self._rest()
        elif self.may_send:
            self._dispatcher.offer(self)
        return None

    def _acknowledge(self, base_offset: int, now: float) -> None:
        self._last_progress = now
        self._window = MAX_IN_FLIGHT
        self._retries = None  # a busy lane meets each failover with brief pauses
        batch = self.queue.acknowledge_oldest(base_offset)
        if self._context.acknowledged is not ignore:
            count = len(batch.records)
            self._context.acknowledged(Acknowledged(self.topic, self.partition, base_offset, count))

    def _note_refusal(self, code: ErrorCode, result: ProduceResult) -> None:
        """After bad records or a bad sequence, later responses tell whether their batches are stored."""
        if code is not ErrorCode.UNKNOWN_SERVER_ERROR:  # that error does not prove that nothing is stored
            self._sealed[0].attempts -= 1
        is_denied = code is ErrorCode.TOPIC_AUTHORIZATION_FAILED
        reason = _denial(self.topic) if is_denied else error_name(result.error_code)
        error = KafkaError(code, f"{self.topic}-{self.partition}: {result.error_message or reason}")
        if code not in _BAD_RECORDS + _BAD_SEQUENCE:
            raise error
        self._refusal = (error, result)
        self._refused_with = len(self.in_flight)

    def _recover(self, error: KafkaError, result: ProduceResult) -> None:
        """Continue after the oldest batch was refused, or raise the error to fail all batches."""
        refused = self._sealed[0]
        self._window = 1
        self._refusal = None
        self._is_hurried = True
        is_certain = not any(batch.attempts for batch in self._sealed)
        isolating = self._context.isolating and self._epoch_bumps < _MAX_EPOCH
        if error.code in _TOO_LARGE and len(refused.records) > 1:
            self.queue.split_oldest()
        elif isolating and error.code in _BAD_RECORDS:
            name = f"{self.topic}-{self.partition}"
            reasons = {at: f"{name}: {why}" if why else error.message for at, why in result.record_errors}
            self.queue.refuse_oldest(error, reasons)
            if not is_certain:
                self._epoch_bumps += 1
                self._begin_anew()
        elif isolating and is_certain and error.code in _BAD_SEQUENCE and refused.sequence:
            self.queue.unseal(0, error)  # the leader has lost the producer's state
            self._epoch_bumps += 1
            self._begin_anew()
        else:
            raise error

    def pause_for_retry(self, cause: Cause, now: float) -> float:
        """Give up the requests in flight, and return the seconds until all sealed batches go again."""
        self.in_flight.clear()
        options = self._context.cluster.options
        self._refusal = None
        self._lookups = None
        # CONCURRENT_TRANSACTIONS means that markers are being written; the leader has not changed.
        self._failed_leader = None if cause is ErrorCode.CONCURRENT_TRANSACTIONS else self._leader
        self._retries = self._retries or Backoff(options.retry)
        return self._pause(ApiKey.PRODUCE, self._retries, cause, now)

    def pause_for_leader(self, cause: Cause, now: float) -> float:
        """The seconds until the next lookup of the leader."""
        self._lookups = self._lookups or Backoff(self._context.cluster.options.retry)
        return self._pause(ApiKey.METADATA, self._lookups, cause, now)

    def _pause(self, key: ApiKey, backoff: Backoff, cause: Cause, now: float) -> float:
        cluster = self._context.cluster
        cluster.events.retry(key, f"{self.topic}-{self.partition}", cause, backoff)
        pause = backoff.fail(now, policy=cluster.options.retry_for(cause))
        return min(pause, max(self.deadline - now, FIRST_BACKOFF))

    def time_out(self) -> None:
        """Fail all batches, because the `deadline` has passed."""
        if self._context.isolating and self.topic not in self._context.cluster.topics:
            self.give_up(KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"{self.topic} was deleted"))
            return
        limit = self._context.options.delivery_timeout
        message = f"no success within {limit} s for {self.topic}-{self.partition}"
        refused_at, reason = self._storage_refusal
        if refused_at >= self._last_progress:
            message += f": {reason}"
        self.give_up(KafkaError(ErrorCode.REQUEST_TIMED_OUT, message))

    def give_up(self, failure: BaseException) -> None:
        """Fail all batches. A failure that is no KafkaError is a mistake, and ends the lane."""
        context = self._context
        if isinstance(failure, KafkaError):
            error = failure
        else:
            error = KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, repr(failure))
            error.__cause__ = failure
            self._has_ended = True
        self._has_ended |= context.transactional_id is not None or self._epoch_bumps >= _MAX_EPOCH
        if not self._take_back_sequences(error):
            # A new epoch restarts the partition's sequence numbers and fences late batches (KIP-360).
            self._epoch_bumps += 1
        self.failure = None if context.isolating and not self._has_ended else error
        self._fail_all(error)
        context.failed(error)

    def _take_back_sequences(self, error: KafkaError) -> bool:
        """Free the sequence numbers of denied batches. Senders that keep trying would use up the epochs."""
        is_certain = error.code in _DENIED and not any(batch.attempts for batch in self._sealed)
        if not is_certain or not self._context.isolating:
            return False
        if self._sealed:
            self.queue.unseal(self._sealed[0].sequence, error)
        return True


def _denial(topic: str) -> str:
    if topic.startswith(DELAY_PREFIX):
        return f"WRITE is denied on this delay topic, or on {topic.removeprefix(DELAY_PREFIX)!r}"
    return "WRITE on the topic is denied"
