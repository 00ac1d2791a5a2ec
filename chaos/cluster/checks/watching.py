"""Reports changed partitions to the invariants.

Checking every replica after every event would dominate the run time. Instead, the mutating methods of
`LocalReplica` are wrapped during a history to record changes. The production code is unaware of this.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple

from chaos.cluster.checks.invariants import ReplicationInvariants, ViolationError
from kafkawire.errors import ErrorCode, KafkaError
from replication.leader import LeaderRole
from replication.partition import ClientRead, LocalReplica
from replication.waiting import DelayedProduce

CHANGING = (
    "update",
    "append",
    "fetched_by",
    "isr_change",
    "isr_changed",
    "isr_change_refused",
    "synced",
    "replicate",
    "_note_queued_copy",
    "truncate_to_agreement",
    "restart_at",
)
"""The methods of `LocalReplica` after which an invariant may be broken."""
WATCHED = (
    *CHANGING,
    "_note_leader_append",
    "_advance_high_watermark",
    "latest_offset",
    "read",
    "await_commit",
)


class _CheckedWaiter(NamedTuple):
    waiter: DelayedProduce[LocalReplica]
    on_committed: Callable[[], None]

    def acknowledged(self, partition: LocalReplica, error: ErrorCode) -> None:
        if error is ErrorCode.NONE:
            self.on_committed()
        self.waiter.acknowledged(partition, error)


class Watch:
    """Checks partitions right after the callback that changed them.

    The acknowledgements and reads of the topic `served` are checked too. The cleaner must spare that topic.
    """

    def __init__(
        self,
        checks: list[Callable[[], None]],
        invariants: ReplicationInvariants,
        started_after_power_loss: Callable[[LocalReplica], bool | None],
        served: str | None = None,
    ) -> None:
        self._served = served
        self._checks = checks
        self._invariants = invariants
        self._started_after_power_loss = started_after_power_loss
        self._changed: dict[LocalReplica, None] = {}

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Check every partition change inside the block."""
        originals: dict[str, Callable[..., Any]] = {name: getattr(LocalReplica, name) for name in WATCHED}
        for name in CHANGING:
            setattr(LocalReplica, name, self._noting(originals[name]))
        others = (
            ("_note_leader_append", self._appending),
            ("latest_offset", self._returning_end),
            ("_advance_high_watermark", self._advancing),
            ("read", self._reading),
            ("await_commit", self._awaiting),
        )
        for name, watch in others:
            setattr(LocalReplica, name, watch(getattr(LocalReplica, name)))
        try:
            yield
        finally:
            for name, method in originals.items():
                setattr(LocalReplica, name, method)

    def _check_changed(self) -> None:
        changed = self._changed
        self._changed = {}
        for partition in changed:
            after_power_loss = self._started_after_power_loss(partition)
            if after_power_loss is not None:
                self._invariants.observe((partition,), after_power_loss=after_power_loss)

    def _note(self, partition: LocalReplica) -> None:
        if not self._changed:
            self._checks.append(self._check_changed)
        self._changed[partition] = None

    def _check_within_callback(self) -> None:
        try:
            self._check_changed()
        except ViolationError as error:
            violation = error

            def broken() -> None:
                raise violation

            self._checks.append(broken)

    def _noting(self, method: Callable[..., Any]) -> Callable[..., Any]:
        def noting(partition: LocalReplica, *args: Any, **options: Any) -> Any:
            if partition in self._changed and isinstance(partition.role, LeaderRole):
                # The replica may lose leadership here; records that it committed stay committed.
                self._check_within_callback()
            self._note(partition)
            return method(partition, *args, **options)

        return noting

    def _advancing(self, method: Callable[..., Any]) -> Callable[..., Any]:
        def advancing(partition: LocalReplica, *args: Any) -> None:
            before = partition.high_watermark
            method(partition, *args)
            if partition.high_watermark != before:
                self._note(partition)

        return advancing

    def _appending(self, method: Callable[..., Any]) -> Callable[..., Any]:
        def appending(partition: LocalReplica, *args: Any, **options: Any) -> Any:
            appended = method(partition, *args, **options)
            self._note(partition)  # a thread's append ends outside the CHANGING methods
            if isinstance(partition.role, LeaderRole):  # not if it was deposed during a thread's write
                self._checks.append(partial(self._invariants.appended, partition))
            return appended

        return appending

    def _returning_end(self, method: Callable[..., int]) -> Callable[..., int]:
        def returning_end(partition: LocalReplica, *, read_committed: bool, claimed_epoch: int = -1) -> int:
            end = method(partition, read_committed=read_committed, claimed_epoch=claimed_epoch)
            if not read_committed:
                self._checks.append(partial(self._invariants.returned_end, partition, end))
            return end

        return returning_end

    def _reading(self, method: Callable[..., ClientRead]) -> Callable[..., ClientRead]:
        def reading(partition: LocalReplica, offset: int, *args: Any, **options: Any) -> ClientRead:
            try:
                read = method(partition, offset, *args, **options)
            except KafkaError as error:
                if partition.topic == self._served and error.code is ErrorCode.OFFSET_OUT_OF_RANGE:
                    self._checks.append(partial(self._invariants.out_of_range, partition, offset))
                raise
            if partition.topic == self._served and read.records.size:
                records = read.records.file.read_at(read.records.position, read.records.size)
                self._checks.append(partial(self._invariants.read, partition, offset, records))
            return read

        return reading

    def _awaiting(self, method: Callable[..., bool]) -> Callable[..., bool]:
        def awaiting(partition: LocalReplica, end: int, deadline: float, waiter: Any) -> bool:
            if partition.topic != self._served:
                return method(partition, end, deadline, waiter)
            check_later = partial(self._checks.append, partial(self._check_acknowledged, partition, end))
            is_committed = method(partition, end, deadline, _CheckedWaiter(waiter, check_later))
            if is_committed:
                check_later()
            return is_committed

        return awaiting

    def _check_acknowledged(self, partition: LocalReplica, end: int) -> None:
        self._check_changed()
        self._invariants.acknowledged(partition, end)
