"""The transactional producer: writes records and a group's offsets atomically (KIP-98).

With `transaction.version` 2, brokers add partitions to the transaction implicitly, and each transaction has
its own epoch (KIP-890). Otherwise the producer adds new partitions by a request. Errors are classified as in
Kafka's producer: a fatal error requires closing, an abortable error requires an abort.
"""

import asyncio
from collections.abc import Callable, Mapping
from types import TracebackType
from typing import Any, Self

import msgspec

from kafkawire.apis import APIS, ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.consuming.membership import GroupMetadata
from kraft.client.consuming.offset_lookup import Found, TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType, top_error
from kraft.client.errors import AbortableTransactionError, FatalTransactionError, OutcomeUnknownError
from kraft.client.producing import transaction_requests as requests
from kraft.client.producing.batches import Delivery, Producer
from kraft.client.producing.lanes import Acknowledged, ProducerOptions
from kraft.client.producing.outbox import ClockMs, HeaderList, Outbox, ignore, wall_clock_ms

_FATAL_PRODUCE = frozenset(
    {
        ErrorCode.PRODUCER_FENCED,
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        ErrorCode.UNSUPPORTED_VERSION,
    }
)
"""Fatal errors of Produce. INVALID_PRODUCER_EPOCH is left for the coordinator to judge (KIP-588)."""

_FATAL = _FATAL_PRODUCE | {ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.INVALID_TXN_STATE}
"""Fatal errors of requests to a coordinator."""


class TransactionOptions(msgspec.Struct, frozen=True):
    """Transaction settings. Times are seconds.

    The coordinator aborts a transaction that is open longer than `timeout`. `step_timeout` bounds the retries
    of each request to a coordinator. `version` is the highest `transaction.version` to use.
    """

    timeout: float = 60.0
    step_timeout: float = 60.0
    version: int = 2


class Uninitialized(msgspec.Struct, frozen=True):
    """`init` is required: the producer is new, or the outcome of its last transaction is unknown."""


class Ready(msgspec.Struct, frozen=True):
    """No transaction is open."""


class Open(msgspec.Struct, frozen=True):
    """A transaction is open."""


class Broken(msgspec.Struct, frozen=True):
    """The open transaction can only be aborted."""

    error: KafkaError


class Dead(msgspec.Struct, frozen=True):
    """The producer can only be closed."""

    error: KafkaError


State = Uninitialized | Ready | Open | Broken | Dead


class TransactionalProducer:
    """Sends records in transactions; an async context manager that aborts an open transaction on exit.

    One task calls `init` once. For each transaction it calls `begin`, then `send` and `send_offsets`, then
    `commit` or `abort`. The methods raise FatalTransactionError, AbortableTransactionError or
    OutcomeUnknownError, which are KafkaErrors. A call in the wrong state raises ValueError.
    """

    def __init__(
        self,
        cluster: ClusterClient,
        transactional_id: str,
        options: ProducerOptions | None = None,
        transactions: TransactionOptions | None = None,
        *,
        on_acknowledged: Callable[[Acknowledged], None] | None = None,
        clock_ms: ClockMs = wall_clock_ms,
    ) -> None:
        self.cluster = cluster
        self.transactional_id = transactional_id
        self.options = options or ProducerOptions()
        self.transactions = transactions or TransactionOptions()
        self.state: State = Uninitialized()
        self._outbox = Outbox(
            cluster, self.options, self._identity, on_acknowledged or ignore, self._lane_failed, clock_ms
        )
        self._outbox.know_identity(lambda: None if self._to_add else self._producer)
        self._coordinator = Coordinator(cluster, CoordinatorType.TRANSACTION, transactional_id)
        self._groups: dict[str, Coordinator] = {}
        self._producer = requests.NOBODY
        self._issued_after = 0
        """The cluster's `replacements` when the producer got its id."""
        self._implicit = False
        """Whether brokers add partitions implicitly, and each transaction has its own epoch."""
        self._begun = False
        """Whether the coordinator may know of the open transaction."""
        self.written: set[tuple[str, int]] = set()
        """The partitions to which the latest transaction has sent records."""
        self._added: set[TopicPartition] = set()
        self._to_add: set[TopicPartition] = set()
        """Partitions with records that wait until one request has added all of them."""
        self._adding = asyncio.Lock()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        try:
            orderly = error is None or isinstance(error, Exception)
            if orderly and isinstance(self.state, Open | Broken):
                await self.abort()
        except KafkaError:
            if error is None:
                raise
        finally:
            await self.close()

    async def close(self) -> None:
        """Disconnect without aborting. An open transaction ends at its timeout, or by the next `init`."""
        try:
            await self._outbox.close()
        finally:
            for coordinator in (self._coordinator, *self._groups.values()):
                coordinator.close()

    @property
    def is_ready(self) -> bool:
        """Whether no transaction is open, and the producer has an id of the client's present cluster."""
        return isinstance(self.state, Ready) and self._issued_after == self.cluster.replacements

    async def init(self) -> None:
        """Take over the transactional id: fence its previous producer, and abort its open transaction."""
        if not isinstance(self.state, Uninitialized | Ready):
            raise self._illegal_state("init")
        self.state = Uninitialized()
        await self._init(requests.NOBODY)
        self.state = Ready()

    async def check_not_fenced(self) -> None:
        """Raise FatalTransactionError if the producer is fenced. The check aborts an open transaction.

        Call this between a failure and the next `init`, which would fence the producer's successor.
        """
        if self._producer == requests.NOBODY:
            return
        self.state = Uninitialized()
        request = requests.end_request(self.transactional_id, self._producer, commit=False)
        try:
            await self._ask(ApiKey.END_TXN, request, top_error, None if self._implicit else 4)
        except KafkaError as error:
            if error.code in (ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH):
                raise self._dead(error) from error
            if error.code not in (ErrorCode.INVALID_TXN_STATE, ErrorCode.INVALID_PRODUCER_ID_MAPPING):
                raise KafkaError(error.code, error.message) from error

    async def _init(self, producer: Producer) -> None:
        request = requests.init_request(self.transactional_id, self.transactions.timeout, producer)
        try:
            response = await self._ask(ApiKey.INIT_PRODUCER_ID, request, top_error)
        except KafkaError as error:
            if error.code in _FATAL:
                raise self._dead(error) from error
            raise
        self._producer = Producer(response.producer_id, response.producer_epoch)
        self._issued_after = self.cluster.replacements
        connection = self._coordinator.connected()
        features = {} if connection is None else connection.features
        self._implicit = min(features.get("transaction.version", 0), self.transactions.version) >= 2
        newest = APIS[ApiKey.PRODUCE].max_version if self._implicit else 11
        self._outbox.write_transactions(self.transactional_id, newest)

    def begin(self) -> None:
        """Open a transaction. Nothing is sent yet."""
        if isinstance(self.state, Dead):
            raise _fatal(self.state.error)
        if not isinstance(self.state, Ready):
            raise self._illegal_state("begin")
        self.state = Open()
        self._begun = False
        self.written.clear()
        self._added.clear()
        self._to_add.clear()

    async def send(
        self,
        topic: str,
        value: bytes | None,
        *,
        key: bytes | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        headers: HeaderList | None = None,
        compression: Compression | None = None,
    ) -> Delivery:
        """Put a record into its partition's lane, as part of the transaction (see `IdempotentProducer`)."""
        self._must_be_open()
        if partition is None:
            partition = await self._outbox.partition_for(topic, key)
        self.written.add((topic, partition))
        if self._implicit:
            self._begun = True
        elif (topic, partition) not in self._added:
            self._to_add.add(TopicPartition(topic, partition))
        try:
            return await self._outbox.add(topic, partition, key, value, timestamp_ms, headers, compression)
        except KafkaError:
            self._must_be_open()  # raises the error as fatal or abortable
            raise

    async def send_offsets(
        self,
        offsets: Mapping[TopicPartition, int | Found],
        group: GroupMetadata,
        metadata: Mapping[TopicPartition, str] | None = None,
    ) -> None:
        """Commit a group's offsets with the transaction. `metadata` has texts to store beside offsets.

        `group` is the consumer's `group_metadata`. The coordinator uses it to reject a member that has lost
        its partitions (KIP-447).
        """
        self._must_be_open()
        if not offsets:
            return
        self._begun = True
        if not self._implicit:
            adding = requests.add_offsets_request(self.transactional_id, self._producer, group.group_id)
            await self._step(self._ask(ApiKey.ADD_OFFSETS_TO_TXN, adding, top_error))
        coordinator = self._groups.get(group.group_id)
        if coordinator is None:
            coordinator = Coordinator(self.cluster, CoordinatorType.GROUP, group.group_id)
            self._groups[group.group_id] = coordinator
        found = {
            partition: Found(offset) if isinstance(offset, int) else offset
            for partition, offset in offsets.items()
        }
        request = requests.offsets_request(self.transactional_id, self._producer, group, found, metadata)
        await self._step(
            coordinator.ask(
                ApiKey.TXN_OFFSET_COMMIT,
                request,
                requests.offsets_error,
                self.transactions.step_timeout,
                newest=None if self._implicit else 4,
            )
        )

    async def commit(self) -> None:
        """Flush and commit.

        AbortableTransactionError and FatalTransactionError mean that the transaction is not committed. After
        OutcomeUnknownError it may be committed: only `init` is allowed, which waits for the transaction to
        end.
        """
        self._must_be_open()
        try:
            await self._outbox.flush()
        except KafkaError as error:
            self._break(error, _FATAL_PRODUCE)
        self._must_be_open()
        if self._begun:
            await self._end(commit=True)
        self.state = Ready()

    async def abort(self) -> None:
        """Drop unsent records and abort.

        Raises FatalTransactionError, or OutcomeUnknownError if the transaction may still be open. Then only
        `init` is allowed, which aborts the transaction.
        """
        if isinstance(self.state, Dead):
            raise _fatal(self.state.error)
        if not isinstance(self.state, Open | Broken):
            raise self._illegal_state("abort")
        was_broken = isinstance(self.state, Broken)
        # With an epoch per transaction, brokers reject late records after the abort: no need to wait.
        grace = 0.0 if self._implicit else self.cluster.options.request_timeout
        aborted = KafkaError(ErrorCode.TRANSACTION_ABORTABLE, "the transaction is aborted")
        self._break(aborted, _FATAL)  # with records dropped, no commit may follow a cancelled abort
        sequences_lost = was_broken or not self._outbox.is_empty
        if sequences_lost or self._implicit:  # sequence numbers may restart only with a new epoch
            await self._outbox.abandon(aborted, grace)
        if self._begun:
            await self._end(commit=False)
        if sequences_lost and not self._implicit:
            self.state = Uninitialized()
            await self._init(self._producer)
        self.state = Ready()

    async def _end(self, *, commit: bool) -> None:
        request = requests.end_request(self.transactional_id, self._producer, commit=commit)
        try:
            response = await self._ask(ApiKey.END_TXN, request, top_error, None if self._implicit else 4)
        except asyncio.CancelledError:
            self.state = Uninitialized()  # the request may be executed
            raise
        except OutcomeUnknownError as error:
            self.state = Dead(error) if error.code in _FATAL else Uninitialized()
            raise
        except KafkaError as error:
            self._break(error, _FATAL)
            self._must_be_open()
        else:
            if self._implicit and response.producer_id >= 0:
                self._producer = Producer(response.producer_id, response.producer_epoch)

    # -- errors -----------------------------------------------------------------------------------

    async def _ask(self, key: ApiKey, request: Any, check: Any, newest: int | None = None) -> Any:
        return await self._coordinator.ask(key, request, check, self.transactions.step_timeout, newest=newest)

    async def _step(self, asking: Any) -> None:
        """Await a request within the transaction. A failure makes the transaction abortable, or is fatal."""
        try:
            await asking
        except KafkaError as error:
            self._break(error, _FATAL)
            self._must_be_open()

    async def _identity(self) -> Producer:
        """The lanes ask for this before they send, so their new partitions are added here."""
        async with self._adding:
            while partitions := sorted(self._to_add):
                request = requests.add_partition_request(self.transactional_id, self._producer, *partitions)
                try:
                    await self._ask(ApiKey.ADD_PARTITIONS_TO_TXN, request, requests.add_partition_error)
                except KafkaError as error:
                    self._break(error, _FATAL)
                    raise KafkaError(error.code, error.message) from error  # no record was sent
                self._begun = True
                self._added.update(partitions)
                self._to_add.difference_update(partitions)
        return self._producer

    def _lane_failed(self, error: KafkaError) -> None:
        self._break(error, _FATAL_PRODUCE)

    def _break(self, error: KafkaError, fatal: frozenset[ErrorCode]) -> None:
        """Record an error. The first error is kept, unless a fatal error follows."""
        if error.code in fatal:
            self._dead(error)
        elif isinstance(self.state, Open):
            self.state = Broken(error)

    def _dead(self, error: KafkaError) -> FatalTransactionError:
        if not isinstance(self.state, Dead):
            self.state = Dead(error)
        return _fatal(error)

    def _must_be_open(self) -> None:
        match self.state:
            case Open():
                return
            case Broken(error):
                raise AbortableTransactionError(error.code, error.message) from error
            case Dead(error):
                raise _fatal(error) from error
            case Uninitialized() | Ready():
                raise self._illegal_state("no transaction is open")

    def _illegal_state(self, what: str) -> ValueError:
        return ValueError(f"{what} (state: {self.state})")


def _fatal(error: KafkaError) -> FatalTransactionError:
    return FatalTransactionError(error.code, error.message)
