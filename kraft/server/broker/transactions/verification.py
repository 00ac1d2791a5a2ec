"""Verifies or adds a partition at the transaction coordinator, before a transaction's first write there.

See KIP-890 and Kafka's `AddPartitionsToTxnManager`. A call is [transactional id, producer id, epoch, [[topic,
partition]], whether to add]. The reply has one error code per partition.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from typing import Any, Final, NamedTuple

from coordinator.decision import TransactionOwner
from coordinator.transaction.commands import AddPartitions, VerifyPartitions
from coordinator.transaction.marker_queue import LeaderOf
from coordinator.transaction.states import TRANSACTION_V2
from kafkawire.aliases import PartitionName
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.produce import ProduceRequest
from kafkawire.records import NO_SEQUENCE, read_header
from kafkawire.steps import Steps
from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.transactions.coordinator import TransactionCoordinator
from kraft.server.stepping.budgets import PRODUCED_PARTITIONS_PER_STEP
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.link import Link
from logstore.producers.verification import Verification
from metadata.image import TRANSACTION_STATE, MetadataImage
from replication.partition import LocalReplica
from replication.replicas import Replicas

VERIFY: Final = "transactions.verify"

VERIFY_TIMEOUT: Final = 5.0
"""Seconds to wait for the coordinator; after that the client tries again."""

METADATA_TIMEOUT: Final = 0.5
"""Seconds that the coordinator waits for the metadata of a partition that is to be added."""

ADD_ATTEMPTS: Final = 3
"""Attempts to add a partition while the previous transaction completes. Each attempt waits for it."""

MAX_CALLS: Final = 1024
"""Unanswered calls to one broker; further calls wait. Exceeding `Limits.calls_per_link` closes the link."""

_FOR_PRODUCERS: Final = {
    ErrorCode.PRODUCER_FENCED: ErrorCode.INVALID_PRODUCER_EPOCH,
    # The coordinator does not know this broker's registration yet. The producer must retry, not abort.
    ErrorCode.STALE_BROKER_EPOCH: ErrorCode.NETWORK_EXCEPTION,
}


class PartitionCheck(NamedTuple):
    """A pending verification. `sequence` is the lowest sequence allowed for a new producer."""

    partition: LocalReplica
    producer: TransactionOwner
    sequence: int
    verification: Verification

    @property
    def name(self) -> PartitionName:
        return (self.partition.topic, self.partition.index)


class TransactionVerification:
    """Sends and answers verifications.

    `local_id` is this broker; `leader_of` locates coordinators by `metadata`. `ensure_topic` creates a
    missing internal topic.
    """

    def __init__(
        self,
        local_id: int,
        coordinator: TransactionCoordinator,
        broker_links: BrokerLinks,
        replicas: Replicas,
        leader_of: LeaderOf,
        metadata: MetadataCache,
        ensure_topic: Callable[[str], Awaitable[None]],
    ) -> None:
        self._ensure_topic = ensure_topic
        self._local_id = local_id
        self._coordinator = coordinator
        self._broker_links = broker_links
        self._replicas = replicas
        self._leader_of = leader_of
        self._metadata = metadata
        self._permits: dict[int, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(MAX_CALLS))

    async def handle(self, _: Link, value: Any) -> CallResult:
        """Answer VERIFY."""
        transactional_id, producer_id, epoch, partitions, add = value
        command = VerifyPartitions(
            transactional_id,
            TransactionOwner(producer_id, epoch),
            tuple((topic, index) for topic, index in partitions),
        )
        return CallResult([int(code) for code in await self._execute(command, add)])

    async def _execute(self, command: VerifyPartitions, add: bool) -> Sequence[ErrorCode]:
        if not add:
            return await self._coordinator.verify(command)
        if not await self._knows(command.partitions):
            # The marker could not reach an unknown partition. The producer retries.
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "the coordinator lacks the partition")
        await self._coordinator.add_partitions(
            AddPartitions(
                command.transactional_id, command.producer, frozenset(command.partitions), TRANSACTION_V2
            )
        )
        return [ErrorCode.NONE] * len(command.partitions)

    async def _knows(self, partitions: Sequence[PartitionName]) -> bool:
        """Whether this broker's metadata have the partitions. The calling broker may have newer metadata."""

        def has_all(_: MetadataImage) -> bool:
            return all(self._leader_of(partition) is not None for partition in partitions)

        return has_all(self._metadata.image) or await self._metadata.wait_until(has_all, METADATA_TIMEOUT)

    # -- beginning checks -------------------------------------------------------------------------

    def begin_all(
        self, produce: ProduceRequest, may_write: Callable[[str], bool], *, begins_at_zero: bool
    ) -> list[PartitionCheck]:
        """Begin a check for each of the partitions in which a request starts a transaction.

        With `begins_at_zero` (version 2), a new producer must start at sequence 0; otherwise at its lowest
        requested sequence. Invalid and forbidden batches are left for the append to reject.
        """
        checks = []
        for part in produce.partitions:
            if part.records is None:
                continue
            partition = self._replicas.get(part.topic, part.partition)
            if partition is None or not may_write(partition.topic):
                continue
            try:
                header = read_header(part.records)
            except KafkaError:
                continue
            if header.is_transactional and header.producer_id >= 0:
                producer = TransactionOwner(header.producer_id, header.producer_epoch)
                sequence = 0 if begins_at_zero else header.base_sequence
                check = self.begin(partition, producer, sequence)
                if check is not None:
                    checks.append(check)
        return checks

    def begin_all_in_steps(
        self, produce: ProduceRequest, may_write: Callable[[str], bool], *, begins_at_zero: bool
    ) -> Steps[list[PartitionCheck]]:
        """Like `begin_all`, for a long request. A repeated partition is checked at its lowest sequence."""
        lowest: dict[tuple[LocalReplica, TransactionOwner], PartitionCheck] = {}
        for start in range(0, len(produce.partitions), PRODUCED_PARTITIONS_PER_STEP):
            some = produce._replace(
                partitions=produce.partitions[start : start + PRODUCED_PARTITIONS_PER_STEP]
            )
            for check in self.begin_all(some, may_write, begins_at_zero=begins_at_zero):
                key = check.partition, check.producer
                if key not in lowest or check.sequence < lowest[key].sequence:
                    lowest[key] = check
            yield
        return list(lowest.values())

    def begin(
        self, partition: LocalReplica, producer: TransactionOwner, sequence: int = NO_SEQUENCE
    ) -> PartitionCheck | None:
        """Begin the check before a producer's write; None if its transaction is open in the partition."""
        if partition.log.producers.has_open(producer.producer_id, producer.producer_epoch):
            return None
        return self._new_check(partition, producer, sequence)

    @staticmethod
    def _new_check(partition: LocalReplica, producer: TransactionOwner, sequence: int) -> PartitionCheck:
        verifications = partition.log.producers.verifications
        verification = verifications.start(producer.producer_id, producer.producer_epoch, sequence)
        return PartitionCheck(partition, producer, sequence, verification)

    # -- calling the coordinator ------------------------------------------------------------------

    def verify_at_once(self, transactional_id: str, checks: Sequence[PartitionCheck]) -> bool:
        """As a `verify` without errors, if this broker is the coordinator. False asks for `verify`."""
        producer = checks[0].producer
        if any(check.producer != producer for check in checks):
            return False
        command = VerifyPartitions(transactional_id, producer, tuple([check.name for check in checks]))
        return self._coordinator.confirms_at_once(command) and all(
            check.partition.log.producers.verifications.grant(check.verification) for check in checks
        )

    async def verify(
        self, transactional_id: str, checks: Sequence[PartitionCheck]
    ) -> dict[PartitionName, ErrorCode]:
        """Verify partitions, and return the errors by partition.

        Partitions without an error may be appended to before the next await. TRANSACTION_ABORTABLE means that
        the partition is not in the transaction.
        """
        return await self._run_checks(transactional_id, checks, add=False)

    async def add(
        self, transactional_id: str, checks: Sequence[PartitionCheck]
    ) -> dict[PartitionName, ErrorCode]:
        """Add the partitions to the transaction, and return errors like `verify`.

        CONCURRENT_TRANSACTIONS means that the previous transaction is not complete.
        """
        for _ in range(ADD_ATTEMPTS - 1):
            refused = await self._run_checks(transactional_id, checks, add=True)
            if ErrorCode.CONCURRENT_TRANSACTIONS not in refused.values():
                return refused
            # The previous transaction's marker has arrived meanwhile, and has revoked the verifications.
            checks = [self._new_check(check.partition, check.producer, check.sequence) for check in checks]
        return await self._run_checks(transactional_id, checks, add=True)

    async def _run_checks(
        self, transactional_id: str, checks: Sequence[PartitionCheck], *, add: bool
    ) -> dict[PartitionName, ErrorCode]:
        if len({check.producer for check in checks}) != 1:
            # As in Kafka, a request has one producer. Each further producer would need its own call.
            return {check.name: ErrorCode.INVALID_PRODUCER_ID_MAPPING for check in checks}
        codes = await self._error_codes(transactional_id, checks, add)
        revoked = ErrorCode.CONCURRENT_TRANSACTIONS if add else ErrorCode.INVALID_TXN_STATE
        refused = {}
        for check, code in zip(checks, codes, strict=True):
            granted = code is ErrorCode.NONE and (
                check.partition.log.producers.verifications.grant(check.verification)
            )
            if not granted:
                refused[check.name] = code or revoked
        return refused

    async def _error_codes(
        self, transactional_id: str, checks: Sequence[PartitionCheck], add: bool
    ) -> Sequence[ErrorCode]:
        command = VerifyPartitions(
            transactional_id, checks[0].producer, tuple(check.name for check in checks)
        )
        try:
            return await self._call_coordinator(command, add)
        except KafkaError as error:
            return [_FOR_PRODUCERS.get(error.code, error.code)] * len(checks)

    async def _call_coordinator(self, command: VerifyPartitions, add: bool) -> Sequence[ErrorCode]:
        # A producer from a former cluster at this address has not asked for its coordinator here. Without the
        # topic there would be no coordinator to refuse that producer, and the producer would retry in vain.
        await self._ensure_topic(TRANSACTION_STATE)
        index = self._coordinator.partition_for(command.transactional_id)
        broker = self._leader_of((TRANSACTION_STATE, index))
        if broker == self._local_id:
            return await self._execute(command, add)
        peer = None if broker is None else self._broker_links.peer(broker)
        if broker is None or peer is None:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        producer = command.producer
        value = [
            command.transactional_id,
            producer.producer_id,
            producer.producer_epoch,
            [list(partition) for partition in command.partitions],
            add,
        ]
        permits = self._permits[broker]
        try:
            async with asyncio.timeout(VERIFY_TIMEOUT) if permits.locked() else nullcontext(), permits:
                reply = await peer.call(VERIFY, value, timeout=VERIFY_TIMEOUT)
        except (PeerError, TimeoutError) as error:
            raise KafkaError(ErrorCode.NETWORK_EXCEPTION, str(error)) from error
        return [ErrorCode(code) for code in reply.value]

    @staticmethod
    def release(checks: Sequence[PartitionCheck]) -> None:
        """Release the verifications after the append or its failure."""
        for check in checks:
            check.partition.log.producers.verifications.revoke(check.producer.producer_id)
