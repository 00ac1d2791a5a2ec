"""Mutants that each disable one rule of share groups. The simulation must detect them."""

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from chaos.cluster import scenarios
from chaos.simulation.planting import Mutant
from coordinator.share.acknowledgements import RENEW, Acknowledged
from coordinator.share.partition import SharePartition
from coordinator.share.runs import Run
from coordinator.share_state.values import UNSET, ShareKey, StoredState
from kraft.server.broker.shares.leader import dead_letter_writer
from kraft.server.broker.shares.leader.dead_letters import PREFIX, DeadLetterReader
from kraft.server.broker.shares.leader.driver import AwaitedWrite, SharePartitionDriver
from kraft.server.broker.shares.leader.stored_batches import StoredBatches
from kraft.server.broker.shares.state.persister import StatePersister

_acknowledge = SharePartitionDriver.acknowledge
_apply = SharePartition.acknowledge
_lock = SharePartition._lock
_read = StatePersister.read
_add_dead_letter = DeadLetterReader._add
_begin = StoredBatches.begin


class _Nobody:
    def write_ended(self, *_: object) -> None:
        return None


def _answer_at_once(
    self: SharePartitionDriver,
    member: str,
    ranges: Sequence[Acknowledged],
    claims: Mapping[int, int],
    _: AwaitedWrite,
) -> bool:
    _acknowledge(self, member, ranges, claims, _Nobody())
    return False


async def _read_no_start(self: StatePersister, key: ShareKey, leader_epoch: int) -> StoredState:
    return replace(await _read(self, key, leader_epoch), start_offset=UNSET)


def _lock_briefly(self: SharePartition, run: Run, member: str, deadline: float) -> None:
    _lock(self, run, member, deadline - 0.0008 * self.settings.record_lock_duration_ms)


def _skip_renewals(self: SharePartition, member: str, ranges: Sequence[Acknowledged], now: float) -> bool:
    return _apply(self, member, [acknowledged for acknowledged in ranges if acknowledged[2] != RENEW], now)


def _await_no_claims(*_: object) -> None:
    return None


async def _send_nothing(*_: object) -> None:
    return None


def _add_without_headers(self: DeadLetterReader, *args: Any) -> None:
    _add_dead_letter(self, *args)
    headers = self._dead_letters[-1].headers
    headers[:] = [header for header in headers if header[0].startswith(PREFIX)]


def _begin_uncommitted(self: StoredBatches, end: int, **_: bool) -> None:
    _begin(self, end, read_committed=False)


MUTANTS: Mapping[str, Mutant] = {
    "acknowledgement-before-write": Mutant(
        "an acknowledgement of a share group is confirmed before it is stored",
        ((SharePartitionDriver, "acknowledge", _answer_at_once),),
        scenarios.QUEUE_FAILOVERS,
    ),
    "start-offset-not-stored": Mutant(
        "each new leader of a share partition resolves share.auto.offset.reset again",
        ((StatePersister, "read", _read_no_start),),
        scenarios.QUEUE_FAILOVERS,
    ),
    "lock-ignored": Mutant(
        "a record goes to another member while its lock is valid",
        ((SharePartition, "_lock", _lock_briefly),),
        scenarios.QUEUES,
    ),
    "renewal-ignored": Mutant(
        "a renewal is confirmed, and does not prolong the lock",
        ((SharePartition, "acknowledge", _skip_renewals),),
        scenarios.QUEUES,
    ),
    "claims-not-awaited": Mutant(
        "a new leader delivers the records that members hold from its predecessor",
        ((SharePartition, "await_claims", _await_no_claims),),
        scenarios.QUEUE_MAINTENANCE,
    ),
    "dead-letter-omitted": Mutant(
        "a record is archived without its dead letter",
        ((dead_letter_writer, "send_dead_letters", _send_nothing),),
        scenarios.QUEUES,
    ),
    "dead-letter-without-headers": Mutant(
        "a dead letter lacks the headers of its record",
        ((DeadLetterReader, "_add", _add_without_headers),),
        scenarios.QUEUES,
    ),
    "aborted-task-delivered": Mutant(
        "a share group with read_committed gets the records of aborted transactions",
        ((StoredBatches, "begin", _begin_uncommitted),),
        scenarios.QUEUES,
    ),
}
