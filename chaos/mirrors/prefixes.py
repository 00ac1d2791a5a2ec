"""Checks after each change that a replica of a copy is a prefix of one branch of its source.

The methods of `LocalReplica` are wrapped during a history, as in `chaos.cluster.checks.watching`.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from typing import Any, NamedTuple

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.checks.known_logs import KnownBatch
from chaos.mirrors.ledger import Branch, batches_of
from chaos.mirrors.sides import Side
from chaos.simulation.planting import replaced
from kafkawire.private.mirrors import MirrorState
from kafkawire.records import read_header
from metadata.image import INTERNAL_TOPICS, TRANSACTION_STATE
from metadata.records import MirroredTopicRecord
from replication.leader import LeaderRole, ReplicaRole
from replication.partition import LocalReplica


class _Checked(NamedTuple):
    """A replica agrees with `branches` up to `end`. The source then had `known` branches."""

    end: int
    branches: list[Branch]
    known: int


class PrefixWatch:
    """Feeds both ledgers, and checks the copies of both sides."""

    def __init__(self, old: Side, new: Side) -> None:
        self._sides = dict.fromkeys(old.brokers, (old, new)) | dict.fromkeys(new.brokers, (new, old))
        self._checks = old.context.simulator.checks
        self._checked: dict[LocalReplica, _Checked] = {}

    def watching(self) -> AbstractContextManager[None]:
        """Watch all replicas inside the block."""
        observers: dict[str, Callable[..., object]] = {
            "_set_role": self._role_set,
            "_set_high_watermark": self._committed,
            "_after_truncation": lambda replica: self._checked.pop(replica, None),
            "notify_watchers": self._changed,
            "replicate": self._changed,
            "_note_queued_copy": self._changed,
        }
        wrapped = [
            (LocalReplica, name, self._observed(name, observer)) for name, observer in observers.items()
        ]
        return replaced(wrapped)

    def _observed(self, name: str, observe: Callable[..., object]) -> Callable[..., Any]:
        method = getattr(LocalReplica, name)

        def observed(replica: LocalReplica, *args: Any, **options: Any) -> Any:
            result = method(replica, *args, **options)
            try:
                if replica.topic != TRANSACTION_STATE and replica.log.failed is None:
                    observe(replica, *args)
            except ViolationError as error:  # the node must not catch it
                self._checks.append(partial(_raise, error))
            return result

        return observed

    def _role_set(self, replica: LocalReplica, role: ReplicaRole) -> None:
        if isinstance(role, LeaderRole):
            ledger = self._sides[replica.local_id][0].ledger
            ledger.elected(replica, role.epoch)
            ledger.committed(replica)

    def _committed(self, replica: LocalReplica, _offset: int) -> None:
        if isinstance(replica.role, LeaderRole):
            side = self._sides[replica.local_id][0]
            side.trace.detail("commit {}", replica)
            side.ledger.committed(replica)

    def _changed(self, replica: LocalReplica, *_: object) -> None:
        if replica.topic in INTERNAL_TOPICS:
            return
        side, source = self._sides[replica.local_id]
        name = (replica.topic, replica.index)
        start = replica.log.start_offset
        state = side.image.topics.by_name[replica.topic].mirrored
        if start > side.ledger.starts[name]:
            side.trace.detail("start {} {}", start, replica)
            side.ledger.starts[name] = start
            is_copy = replica.settings.mirrored is not None and isinstance(replica.role, LeaderRole)
            if is_copy and start > source.ledger.starts[name]:
                raise ViolationError(f"the source has not deleted up to {start}, the start of {replica!r}")
        if state is not None:
            if replica.index in state.failures and name not in source.ledger.unclean:
                raise ViolationError(f"{name} has failed without a cause: {state.failures[replica.index]}")
            self._check_prefix(replica, state, source)

    def _check_prefix(self, replica: LocalReplica, state: MirroredTopicRecord, source: Side) -> None:
        log = replica.log
        name = (replica.topic, replica.index)
        known = source.ledger.branches[name]
        checked = self._checked.get(replica)
        if checked is None or checked.known != len(known):
            checked = _Checked(0, known, len(known))
        offset = max(checked.end, log.start_offset)
        branches = checked.branches
        compacts = log.config.compacts
        # A copy gets its source's log start only after it has committed that far. Until then, it already
        # lacks the records that the source has erased.
        deleted_to = max(log.start_offset, source.ledger.starts[name])
        for batch, content in batches_of(log, offset, log.end_offset).items():
            if _is_copied(batch, content, state, replica.index):
                gap_end = batch.base if batch.records else batch.next_offset
                if not compacts and gap_end > max(offset, deleted_to):
                    raise ViolationError(f"the offsets from {offset} to {gap_end} are missing in {replica!r}")
                if batch.records:
                    branches = [
                        branch
                        for branch in branches
                        if branch.has(batch, content, compacts=compacts, start=deleted_to)
                    ]
                if not any(branch.end >= batch.next_offset for branch in branches):
                    raise ViolationError(f"{replica!r} is no prefix of its source at {batch}")
                source.faults.exercised["copied batches checked"] += 1
            offset = batch.next_offset
        self._checked[replica] = _Checked(offset, branches, len(known))


def _is_copied(batch: KnownBatch, content: bytes, state: MirroredTopicRecord, index: int) -> bool:
    """Whether a batch is from after a reversal, and from before a promotion."""
    first_epoch_of_copies = state.source_epochs[1]
    is_after_reversal = 0 < first_epoch_of_copies <= batch.epoch
    if index in state.stop_offsets:
        is_before_promotion = batch.base < state.stop_offsets[index]
    else:
        is_before_promotion = state.state is not MirrorState.STOPPED
    header = read_header(content)
    is_marker_of_promotion = header.is_control and header.max_timestamp == state.stopped_ms
    return is_after_reversal and is_before_promotion and not is_marker_of_promotion


def _raise(error: ViolationError) -> None:
    raise error
