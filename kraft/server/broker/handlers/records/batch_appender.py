"""Appends one produced batch to its partition, and builds the partition's result."""

import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from kafkawire.aliases import Buffer
from kafkawire.apis import ApiKey
from kafkawire.batches.header import COMPRESSION_MASK, FLAGS_AT, TRANSACTIONAL
from kafkawire.codec.primitives import TopicRef
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels.validate import MAX_RECORD_ERRORS
from kafkawire.private.clients import Hindrance
from kafkawire.produce import ProducePartition, ProduceRequest, ProduceResult, knows_zstd
from kafkawire.records import BATCH_OVERHEAD
from kafkawire.versions.transactions import abortable_produce
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.disks.log_names import parent_of
from kraft.server.broker.handlers.records import sampling
from kraft.server.broker.handlers.records.leader_hints import leader_hint
from kraft.server.broker.handlers.records.produce_rights import check_batch
from kraft.server.broker.handlers.records.refused_batches import RefusedBatches
from kraft.server.broker.network.dispatch import Request
from kraft.server.broker.network.flow_control import Pause
from kraft.server.broker.record_work import RecordWork
from kraft.server.stepping.log_waits import until_ready
from logstore.config import CODECS, LogConfig
from logstore.disk.storage import StorageError, StorageFullError
from logstore.log import Busy, LogAppendInfo, Origin, QueuedAppend
from logstore.preparation import LongPreparation
from logstore.record_checks import InvalidRecordsError
from metadata.configs.validation_keys import SchemaRule
from replication.leader import ReplicaRole
from replication.partition import LocalReplica

if TYPE_CHECKING:
    from kraft.server.broker.registry.validation import SchemaValidation

_ACKS_ALL: Final = -1
_NO_ERROR: Final = 0
_NO_OFFSET: Final = -1
_ZSTD: Final = Compression.ZSTD.value
_RETRIABLE_VERIFICATION_ERRORS: Final = frozenset(
    {
        ErrorCode.CONCURRENT_TRANSACTIONS,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
    }
)
"""Errors of a verification that may succeed later.

Not every producer knows these codes, but every producer retries after NOT_ENOUGH_REPLICAS.
"""

Uncommitted = list[tuple[LocalReplica, int, ReplicaRole]]
"""Batches that await replication: the partition, the batch's end offset, and the role that appended it."""


class BatchInWriting:
    """A batch that a thread writes for the leader `role`. `codec` is the batch's compression."""

    def __init__(self, replica: LocalReplica, queued: QueuedAppend, codec: int) -> None:
        self.replica = replica
        self.role = replica.role
        self.queued = queued
        self.codec = codec
        self._on_end: Callable[[], None] | None = None

    def watch(self, on_end: Callable[[], None]) -> None:
        """Call `on_end` at the moment at which the batch has a `result`, before any further append."""
        self._on_end = on_end
        self.queued.busy.waiters[self._end] = None
        self.replica.watchers[self] = None

    def notify(self, partition: LocalReplica) -> None:
        """See `Watcher`. A disk may hang, and the client must learn at once that another broker leads."""
        if not partition.has_led_since(self.role):
            self._end()

    def _end(self) -> None:
        on_end = self._on_end
        self._on_end = None
        if on_end is not None:
            self.replica.watchers.pop(self, None)
            on_end()

    async def until_ended(self) -> None:
        """Return when the batch has a `result`."""
        while not self.queued.busy.is_over and self.replica.has_led_since(self.role):
            await until_ready(self.queued.busy, self.replica)

    def result(self) -> LogAppendInfo:
        """The result of the write, or of the end of the leadership. Raises KafkaError, StorageError."""
        if not self.replica.has_led_since(self.role):  # the records may or may not stay
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return self.queued.result()


Unfinished = BatchInWriting | LongPreparation | Busy
"""The reasons why a batch has no result yet."""


class BatchAppender:
    """Appends the produced batches of one broker."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._wall_ms = context.clock.wall_ms
        self._replicas = context.replicas
        self._traffic = context.traffic
        self._rights = context.rights if context.rights.enabled else None
        self._records = RecordWork(context.turns)
        self._validation: SchemaValidation | None = None
        self._refused = RefusedBatches()
        self._disk_waits = context.log_directories.waits
        self._cleaner_waits = context.log_directories.cleaner_waits

    def append(
        self,
        request: Request,
        produce: ProduceRequest,
        part: ProducePartition,
        now: float,
        uncommitted: Uncommitted,
        origin: Origin = Origin.CLIENT,
        validated: tuple[SchemaRule, ...] = (),
        received: Buffer | None = None,
    ) -> ProduceResult | Unfinished:
        """Admit a batch, append it, and return the partition's result.

        With acks=all, a batch that other replicas still lack is added to `uncommitted`: the caller holds the
        response back until all of these are committed. Pass any answer but a result on to `finish`.
        `now` is monotonic seconds. The batch is known to keep the rules `validated`. For a prepared batch,
        `received` has the client's bytes, which the metrics count.
        """
        records = part.records or b""
        session = request.connection.session
        flags = records[FLAGS_AT] if len(records) >= BATCH_OVERHEAD else 0
        codec = flags & COMPRESSION_MASK
        if sampling.is_sampled(session, codec) and origin is Origin.CLIENT:
            origin = Origin.SAMPLED  # tells the log to decode and check each record
        elif codec and origin is Origin.PREPARED:
            # The broker may have recompressed the batch, so `_admit` must not blame the client for the codec.
            flags &= ~COMPRESSION_MASK
        try:
            replica = self._admit(request, produce, part, flags, now)
            rules = replica.settings.schema_rules
            if (
                rules
                and rules != validated
                and (rest := self._schemas().begin(replica, records, produce.acks, now))
            ):
                return rest
            appended = replica.append(records, produce.acks, now, self._wall_ms(), origin)
        except KafkaError as error:
            return self._refuse(request, produce, part, error)
        except StorageError as error:
            return self._unwritten(request, produce, part, error)
        if isinstance(appended, LogAppendInfo):
            return self._accept(request, produce, part, codec, replica, appended, uncommitted, received)
        return BatchInWriting(replica, appended, codec) if isinstance(appended, QueuedAppend) else appended

    def _wait_for_disk(self, request: Request, replica: LocalReplica, size: int) -> None:
        """Hold back the next requests of a heavy producer. The current request gets its response."""
        connection = request.connection
        if (wait := self._disk_waits.charge(connection, size, parent_of(replica.log.directory))) is not None:
            connection.pause(Pause.SLOW_DISK)
            wait.add_done_callback(lambda _: connection.resume(Pause.SLOW_DISK))

    def _wait_for_cleaner(self, request: Request, replica: LocalReplica, size: int) -> None:
        """As `_wait_for_disk`, for a producer that outruns compaction."""
        connection = request.connection
        if (wait := self._cleaner_waits.charge(connection, replica.topic, replica.key, size)) is not None:
            connection.pause(Pause.SLOW_CLEANER)
            wait.add_done_callback(lambda _: connection.resume(Pause.SLOW_CLEANER))

    def _admit(
        self, request: Request, produce: ProduceRequest, part: ProducePartition, flags: int, now: float
    ) -> LocalReplica:
        """The local replica for a batch that this client may write now. Raises KafkaError otherwise."""
        topic, index, _ = part
        session = request.connection.session
        # `_rights` is None without ACLs. The session remembers a granted topic, but not a transactional id.
        if self._rights and (flags & TRANSACTIONAL or not self._rights.has_written(session, topic)):
            check_batch(self._rights, request, produce, topic, flags)
        if flags:
            _check_flags(request, produce, flags)
        # A topic is a name or an id. An internal topic's name is refused even if the replica is elsewhere.
        name = topic if isinstance(topic, str) else self._replicas.find(topic, index).topic
        if refusal := session.write_refusal(name):
            raise KafkaError(refusal)
        replica = self._replicas.find(topic, index)
        if self._refused.by_partition:  # a batch must not overtake a refused batch that will be retried
            self._refused.check(part, replica.log.producers, now)
        return replica

    def _schemas(self) -> SchemaValidation:
        if self._validation is None:
            from kraft.server.broker.registry.validation import SchemaValidation

            context = self._context
            self._validation = SchemaValidation(context.registry.service, self._records, context.clock)
        return self._validation

    def _accept(
        self,
        request: Request,
        produce: ProduceRequest,
        part: ProducePartition,
        codec: int,
        replica: LocalReplica,
        appended: LogAppendInfo,
        uncommitted: Uncommitted,
        received: Buffer | None,
    ) -> ProduceResult:
        """Note an appended batch for the response, the metrics and sampling, and build its result."""
        topic, index, records = part
        waits_for_commit = produce.acks == _ACKS_ALL or (produce.acks == 1 and replica.commits_by_sync_alone)
        if waits_for_commit and replica.high_watermark <= appended.last_offset:
            uncommitted.append((replica, appended.last_offset + 1, replica.role))
        if self._disk_waits.behind:
            self._wait_for_disk(request, replica, len(records or b""))
        if self._cleaner_waits.is_active and replica.log.config.compacts:
            self._wait_for_cleaner(request, replica, len(records or b""))
        traffic = self._traffic[topic]
        traffic.produces += 1
        if not appended.duplicate:
            added = appended.last_offset - appended.first_offset + 1
            traffic.records_in += added
            received = received or records or b""
            traffic.bytes_in += len(received)
            if (stored := replica.log.config.compression_type) in CODECS:
                is_recompressed = CODECS[stored] != received[FLAGS_AT] & COMPRESSION_MASK
                traffic.produce_conversions += added if is_recompressed else 0
            sampling.note_accepted(request.connection.session, codec, added)
        append_time_ms = appended.log_append_time_ms
        log_start = appended.log_start_offset
        result = (topic, index, _NO_ERROR, appended.first_offset, append_time_ms, log_start, None, None, ())
        return tuple.__new__(ProduceResult, result)  # without an error message, a leader or record errors

    async def finish(
        self,
        request: Request,
        produce: ProduceRequest,
        part: ProducePartition,
        unfinished: Unfinished,
        uncommitted: Uncommitted,
    ) -> ProduceResult:
        """Validate and prepare a batch in steps, or wait for its log, until the batch has a result.

        A new configuration starts the preparation again.
        """
        clock = self._context.clock
        received = part.records
        validated: tuple[SchemaRule, ...] = ()
        prepared: Buffer | None = None
        prepared_for: LogConfig | None = None
        while not isinstance(unfinished, BatchInWriting):
            if not is_wanted(request, produce):
                code = ErrorCode.NETWORK_EXCEPTION
                return self.failed(part.topic, part.partition, code, "the client disconnected")
            try:
                replica = self._replicas.find(part.topic, part.partition)
                if isinstance(unfinished, Busy):
                    replica.leads()
                    await until_ready(unfinished, replica)
                elif (rules := replica.settings.schema_rules) != validated:
                    await self._schemas().finish(replica.topic, rules, unfinished)
                    validated = rules
                else:
                    is_trusted = sampling.is_trusted(request.connection.session)
                    prepared = await self._records.prepare(unfinished, is_trusted=is_trusted)
                    prepared_for = unfinished.config
            except KafkaError as error:
                return self._refuse(request, produce, part, error)
            partition = self._replicas.get(part.topic, part.partition)
            now = clock.monotonic()
            if prepared is not None and partition is not None and partition.log.config == prepared_for:
                ready = part._replace(records=memoryview(prepared))
                origin = Origin.PREPARED
            else:
                ready = part
                origin = Origin.CLIENT
            answer = self.append(request, produce, ready, now, uncommitted, origin, validated, received)
            if isinstance(answer, ProduceResult):
                self._context.stalls.measured(now, clock.monotonic())
                return answer
            if isinstance(answer, BatchInWriting):
                part = ready  # a slow disk is charged the stored bytes
            unfinished = answer
        await unfinished.until_ended()
        result = self.written(request, produce, part, unfinished, uncommitted, received)
        if result.error_code:
            # Only a success proves that the thread has ended. A write may still hang in a log that has
            # failed, and would then store whatever the connection has received into the buffer since.
            request.connection.keep_lent_frame()
        return result

    def written(
        self,
        request: Request,
        produce: ProduceRequest,
        part: ProducePartition,
        batch: BatchInWriting,
        uncommitted: Uncommitted,
        received: Buffer | None = None,
    ) -> ProduceResult:
        """The result of a queued batch, after the end of its write or of the leadership."""
        try:
            appended = batch.result()
        except KafkaError as error:
            return self._refuse(request, produce, part, error)
        except StorageFullError as error:
            return self._unwritten(request, produce, part, error)
        except StorageError:  # the log's runner reports the failed disk
            return self.failed(part.topic, part.partition, ErrorCode.KAFKA_STORAGE_ERROR, None)
        return self._accept(
            request, produce, part, batch.codec, batch.replica, appended, uncommitted, received
        )

    def unverified(self, request: Request, part: ProducePartition, code: ErrorCode) -> ProduceResult:
        """Refuse a batch whose transaction the coordinator did not confirm."""
        if code is ErrorCode.TRANSACTION_ABORTABLE:
            code = abortable_produce(request.version)
        elif code in _RETRIABLE_VERIFICATION_ERRORS:
            code = ErrorCode.NOT_ENOUGH_REPLICAS
        self._refused.note(part, code, self._context.clock.monotonic())
        return self.failed(part.topic, part.partition, code, "the transaction was not verified")

    def _unwritten(
        self, request: Request, produce: ProduceRequest, part: ProducePartition, error: StorageError
    ) -> ProduceResult:
        """The result of a batch that the disk did not take. A full disk has not failed."""
        if isinstance(error, StorageFullError):
            reason = f"the disk of broker {self._context.node_id} is full"
            return self._refuse(request, produce, part, KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, reason))
        self._context.on_storage_failure(error)
        return self.failed(part.topic, part.partition, ErrorCode.KAFKA_STORAGE_ERROR, None)

    def _refuse(
        self, request: Request, produce: ProduceRequest, part: ProducePartition, error: KafkaError
    ) -> ProduceResult:
        self._traffic[part.topic].refused(error.code, len(part.records or b""))
        self._refused.note(part, error.code, self._context.clock.monotonic())
        if error.code is ErrorCode.NOT_ENOUGH_REPLICAS and not error.message:  # other causes borrow the code
            self._note_too_few_replicas(request, part)
        result = self.failed(part.topic, part.partition, error.code, error.message)
        if not isinstance(error, InvalidRecordsError):
            return result
        sampling.note_invalid(request.connection.session)
        share = max(1, MAX_RECORD_ERRORS // len(produce.partitions))
        return result._replace(record_errors=error.record_errors[:share])

    def _note_too_few_replicas(self, request: Request, part: ProducePartition) -> None:
        session = request.connection.session
        with contextlib.suppress(KafkaError):  # the replica has left meanwhile
            self._context.rights.control.hindered.note(
                Hindrance.REPLICAS,
                session.address[0],
                principal=session.principal,
                client_id=request.header.client_id,
                subject=self._replicas.find(part.topic, part.partition).topic,
            )

    def failed(self, topic: TopicRef, partition: int, code: ErrorCode, message: str | None) -> ProduceResult:
        """The result of a refused batch. Names the current leader if the client asked the wrong broker."""
        self._traffic.errors[ApiKey.PRODUCE, code] += 1
        hint = leader_hint(self._context, topic, partition, code)
        return ProduceResult(
            topic, partition, code, _NO_OFFSET, _NO_OFFSET, _NO_OFFSET, message or None, hint
        )


def is_wanted(request: Request, produce: ProduceRequest) -> bool:
    """Whether to continue appending. A producer with acks=0 may leave once its request is sent."""
    connection = request.connection
    return not connection.closed or not (
        produce.acks or produce.transactional_id or connection.closed_by_broker
    )


def _check_flags(request: Request, produce: ProduceRequest, flags: int) -> None:
    """Raise KafkaError if the request may not carry a batch with these attributes."""
    if flags & TRANSACTIONAL and produce.transactional_id is None:
        raise KafkaError(
            ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "a transactional batch needs a transactional id"
        )
    if flags & COMPRESSION_MASK == _ZSTD and not knows_zstd(request.version):
        raise KafkaError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, "zstd needs Produce version 7 or later")
