"""Differences in behaviour between versions of the transaction APIs, kept out of the handlers."""

from collections.abc import Mapping
from types import MappingProxyType

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode

_KNOWS_FENCED: Mapping[int, int] = MappingProxyType(
    {
        ApiKey.INIT_PRODUCER_ID: 4,
        ApiKey.ADD_PARTITIONS_TO_TXN: 2,
        ApiKey.ADD_OFFSETS_TO_TXN: 2,
        ApiKey.END_TXN: 2,
    }
)
"""The first version whose clients know PRODUCER_FENCED (KIP-588)."""


def abortable_produce(version: int) -> ErrorCode:
    """The error that makes a client of this Produce version abort its transaction (KIP-890)."""
    return ErrorCode.TRANSACTION_ABORTABLE if version >= 11 else ErrorCode.INVALID_TXN_STATE


def abortable_offset_commit(version: int) -> ErrorCode:
    """The error that makes a client of this TxnOffsetCommit version abort its transaction."""
    return ErrorCode.TRANSACTION_ABORTABLE if version >= 4 else ErrorCode.INVALID_TXN_STATE


def produce_adds_partitions(version: int) -> bool:
    """Whether Produce itself makes a partition part of the transaction (KIP-890, second part)."""
    return version >= 12


def offset_commit_adds_offsets(version: int) -> bool:
    """Whether TxnOffsetCommit itself adds the group's offsets to the transaction."""
    return version >= 5


def offset_commit_has_topic_ids(version: int) -> bool:
    """Whether TxnOffsetCommit has topic ids, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319)."""
    return version >= 6


def known_offset_commit_code(version: int, code: ErrorCode) -> ErrorCode:
    """Translate an error for this TxnOffsetCommit version.

    Early clients may fail on a loading coordinator (KAFKA-7296).
    """
    if code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS and version < 2:
        return ErrorCode.COORDINATOR_NOT_AVAILABLE
    return code


def adds_for_producers(version: int) -> bool:
    """Whether AddPartitionsToTxn comes from a broker, and lists the transactions of many producers."""
    return version >= 4


def end_bumps_epoch(version: int) -> bool:
    """Whether EndTxn gives the producer its next epoch."""
    return version >= 5


def known_code(key: int, version: int, code: ErrorCode) -> ErrorCode:
    """Translate an error for this version. Old clients get INVALID_PRODUCER_EPOCH for PRODUCER_FENCED."""
    if code is ErrorCode.PRODUCER_FENCED and version < _KNOWS_FENCED[key]:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    return code
