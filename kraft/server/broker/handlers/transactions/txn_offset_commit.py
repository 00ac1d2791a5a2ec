"""TxnOffsetCommit (key 28): commits a group's offsets within a transaction. Versions 0-6.

The group coordinator verifies with the transaction coordinator that the offsets were added to the
transaction. From version 5 the group coordinator adds them itself (KIP-890).
Version 6 refers to topics by id (KIP-1319).
"""

from functools import partial
from typing import Final

from coordinator.decision import TransactionOwner
from coordinator.group.commands import CommitOffsets, NewOffset
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.txn_offset_commit import TxnOffsetCommitRequest, TxnOffsetCommitResponse
from kafkawire.versions.transactions import (
    abortable_offset_commit,
    known_offset_commit_code,
    offset_commit_adds_offsets,
    offset_commit_has_topic_ids,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.committed_offsets import existing_offsets, response_topics
from kraft.server.broker.handlers.long_lists import OFFSETS_AT_ONCE, process_in_parts
from kraft.server.broker.handlers.topic_names import are_same
from kraft.server.broker.network.dispatch import Request
from metadata.image import CONSUMER_OFFSETS, TopicsImage

_COORDINATOR_ERRORS: Final = frozenset(
    {ErrorCode.NETWORK_EXCEPTION, ErrorCode.NOT_COORDINATOR, ErrorCode.CONCURRENT_TRANSACTIONS}
)
"""Errors of an unreachable or busy transaction coordinator.

The client must retry without looking for another group coordinator.
"""


class TxnOffsetCommitHandler:
    """Handles TxnOffsetCommit requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse:
        known = self._context.replicas.topics
        by_id = offset_commit_has_topic_ids(request.version)
        offsets = await self._context.turns.finish(existing_offsets(message, known, by_id=by_id))
        commit = partial(self._commit, request, message, known)
        try:
            codes = await process_in_parts(offsets, OFFSETS_AT_ONCE, commit) if offsets else []
        except KafkaError as error:
            # Earlier parts stay pending. The producer retries all offsets, or aborts.
            codes = [known_offset_commit_code(request.version, error.code)] * len(offsets)
        make = TxnOffsetCommitResponse.TxnOffsetCommitResponseTopic
        topics = response_topics(
            message, known, codes, make, make.TxnOffsetCommitResponsePartition, by_id=by_id
        )
        return TxnOffsetCommitResponse(topics=await self._context.turns.finish(topics))

    async def _commit(
        self,
        request: Request,
        message: TxnOffsetCommitRequest,
        known: TopicsImage,
        offsets: tuple[NewOffset, ...],
    ) -> tuple[ErrorCode, ...]:
        if not message.transactional_id:
            raise KafkaError(ErrorCode.INVALID_REQUEST)
        if not message.group_id:
            raise KafkaError(ErrorCode.INVALID_GROUP_ID)
        producer = TransactionOwner(message.producer_id, message.producer_epoch)
        command = CommitOffsets(
            message.group_id,
            offsets,
            message.generation_id_or_member_epoch,
            message.member_id,
            message.group_instance_id,
            producer=producer,
            tells_missing_group=offset_commit_has_topic_ids(request.version),
        )
        await self._verify(request, message, producer)
        if not are_same((offset.topic for offset in offsets), known, self._context.replicas.topics):
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)  # the retry reports which topics are gone
        # No await since the verification, so the offsets are written before any marker.
        codes: tuple[ErrorCode, ...] = await self._context.groups.submit(
            command.group_id, lambda shard, *now: shard.commit(command, *now)
        )
        return codes

    async def _verify(
        self, request: Request, message: TxnOffsetCommitRequest, producer: TransactionOwner
    ) -> None:
        index = self._context.groups.partition_of(message.group_id)
        partition = self._context.replicas.get(CONSUMER_OFFSETS, index)
        if partition is None:
            raise KafkaError(ErrorCode.NOT_COORDINATOR)
        verification = self._context.transactions.verification
        check = verification.begin(partition, producer)
        if check is None:
            return
        try:
            if offset_commit_adds_offsets(request.version):
                refused = await verification.add(message.transactional_id, [check])
            else:
                refused = await verification.verify(message.transactional_id, [check])
        finally:
            verification.release([check])
        for code in refused.values():
            if code is ErrorCode.TRANSACTION_ABORTABLE:
                raise KafkaError(abortable_offset_commit(request.version))
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS if code in _COORDINATOR_ERRORS else code)
