"""Compares the logs that a starting broker reports with the copies that the metadata count on.

A replica counts in an election only while its broker shows the log. A registration lists the logs on the
disks, before the process changes any file. The heartbeat that asks for unfencing lists the logs that
recovery has shortened. The cause of a missing log does not matter.

Each former ISR member is tied to the log directories in which its copy may lie. The copy is:

- at hand, if the broker shows the log and has those directories;
- offline, if one of those directories has failed. The copy keeps its rank, and no empty log replaces it;
- missing, if the broker has started without one of those directories. The copy keeps its rank too. The broker
  creates an empty log, which copies a leader's records but does not count in an election;
- lost for good, if the directories are there without the log. So is a copy in a missing directory that the
  broker had registered as disposable.

A partition's last copy is missing instead of lost if the broker knows that the log had synced records. Its
folder was then removed, and only an operator may let an empty log take its place. A folder without synced
records may simply not have survived a power loss.
"""

from collections import Counter
from collections.abc import Callable, Generator, Iterable, Sequence
from hashlib import blake2b
from typing import Final
from uuid import UUID

from msgspec.structs import replace

from metadata.controller.commands.all_commands import BrokerHeartbeat, RegisterBroker
from metadata.controller.decision import View, step_is_full
from metadata.controller.partitions.bulk_changes import find_in_steps
from metadata.controller.partitions.former_isr import (
    LOST,
    VANISHED,
    brokers_of,
    has_directories,
    is_missing,
    needed_copies,
)
from metadata.controller.partitions.partitions import remove_brokers
from metadata.image import BrokerImage, PartitionImage, TopicImage
from metadata.levels import Level, allows
from metadata.partition_records import gathered
from metadata.records import (
    BrokerRegistrationChangeRecord,
    FormerMember,
    MetadataRecord,
    PartitionChangeRecord,
)

_DIGEST_BYTES: Final = 8

_Revise = Callable[[TopicImage, int, FormerMember | None], PartitionImage]
"""Returns a topic's partition as it must be with regard to the broker, which may be a former member."""


def log_digest(topic_id: UUID, partition: int) -> bytes:
    """A short stand-in for a log's topic id and partition. Full ids could take megabytes."""
    return blake2b(b"%b%d" % (topic_id.bytes, partition), digest_size=_DIGEST_BYTES).digest()


def name_digest(topic: str, partition: int) -> bytes:
    """As `log_digest`, for a log of which only the name is left."""
    return blake2b(f"{topic}-{partition}".encode(), digest_size=_DIGEST_BYTES).digest()


def _split(digests: bytes) -> set[bytes]:
    return {digests[start : start + _DIGEST_BYTES] for start in range(0, len(digests), _DIGEST_BYTES)}


def offline_directories(previous: BrokerImage | None, command: RegisterBroker) -> tuple[UUID, ...]:
    """The ids of a registering broker's offline directories. Any missing id may be on a failed disk."""
    if previous is None or not command.has_offline_log_dirs:
        return ()
    return tuple(directory for directory in previous.all_log_dirs if directory not in command.log_dirs)


def note_missing_logs(
    view: View, previous: BrokerImage | None, command: RegisterBroker, *, unclean: bool
) -> Generator[Sequence[MetadataRecord], View, tuple[View, int]]:
    """Mark each copy that the registration does not list as offline, missing or lost.

    If a directory is missing, each copy is tied to the directory that shows the log, or else to the missing
    directories. If a directory is new, the only copy of a log is tied to that directory too, and may move
    there. A lost copy stays lost: the previous process may have created an empty log in its place. The view
    must list the broker as leaving. Also returns the number of partitions that wait for a missing directory.
    """
    if command.logs is None:
        return view, 0
    broker_id = command.broker_id
    working = command.log_dirs
    known = (*working, *offline_directories(previous, command))
    before = () if previous is None else previous.all_log_dirs
    disposed = set() if previous is None else set(previous.disposable_log_dirs).difference(known)
    waiting: Counter[str] = Counter()
    listed = {directory: _split(digests) for directory, digests in zip(working, command.logs, strict=False)}
    vanished = _split(command.vanished_logs) if allows(view.image, Level.SAFE_DEFAULTS) else set()

    def revise(topic: TopicImage, number: int, member: FormerMember | None) -> PartitionImage:
        partition = _with_offline(topic.partitions[number], broker_id, is_offline=False)
        if member is None:
            return partition
        digest = log_digest(topic.topic_id, number)
        tied = member.log_dirs
        showing = [directory for directory, digests in listed.items() if digest in digests]
        if has_directories(tied, working):
            if (
                not showing
                and name_digest(topic.name, number) in vanished
                and _is_last_copy(partition, member)
            ):
                waiting[topic.name] += 1
                return _with_member(_not_eligible(partition, broker_id), FormerMember(broker_id, VANISHED))
            if not showing:
                return _without_copy(partition, broker_id)
            has_one_copy = len(showing) == 1 and showing[0] in tied
            if has_one_copy and not has_directories(working, tied):
                return _with_member(partition, FormerMember(broker_id, tuple(working)))
            return partition
        # A process that had only some of the directories may have created an empty log in one of them.
        if previous is not None and (has_directories(tied, before) or set(tied).isdisjoint(before)):
            missing = tuple(
                directory for directory in tied if directory not in working and directory not in disposed
            )
            tied = tuple(directory for directory in showing if directory in tied) or missing
        if not tied:
            return _without_copy(partition, broker_id)
        member = FormerMember(broker_id, tied)
        partition = _with_member(partition, member)
        if is_missing(member, known) and _cannot_do_without(partition, member):
            waiting[topic.name] += 1
        is_offline = has_directories(tied, known) and not has_directories(tied, working)
        return _with_offline(partition, broker_id, is_offline=is_offline)

    if records := remove_brokers(view, frozenset({broker_id}), lost=unclean):
        if previous is not None and not previous.fenced:  # an active broker would still have to be elected
            records.insert(0, BrokerRegistrationChangeRecord(broker_id, previous.epoch, fenced=True))
        view = yield records
    view, selected = yield from find_in_steps(
        view,
        lambda partitions: [at for at, state in enumerate(partitions) if state.former_isr or state.offline],
        view.image.topics.under(broker_id),
    )
    view = yield from _revise_all(view, broker_id, selected, revise)
    return view, sum(count for name, count in waiting.items() if not view.rules(name).gives_up_missing)


def _is_last_copy(partition: PartitionImage, member: FormerMember) -> bool:
    copies = [former for former in partition.former_isr if former.log_dirs != LOST]
    return not partition.isr and copies == [member]


def _cannot_do_without(partition: PartitionImage, member: FormerMember) -> bool:
    has_complete_replica = bool(partition.isr or partition.elr)
    return not has_complete_replica and member in needed_copies(partition.former_isr, partition.unclean_elr)


def note_shortened_logs(
    view: View, command: BrokerHeartbeat
) -> Generator[Sequence[MetadataRecord], View, View]:
    """Rank each shortened log behind the other copies with all committed records. An emptied log is lost.

    The log that stands in for a missing copy says nothing about that copy.
    """
    by_id = view.image.topics.by_id
    brokers = brokers_of(view)
    is_empty = {(log.topic_id, log.partition): log.is_empty for log in command.shortened_logs}

    def revise(topic: TopicImage, number: int, member: FormerMember | None) -> PartitionImage:
        change = _without_copy if is_empty.get((topic.topic_id, number)) else _behind_complete_copies
        partition = topic.partitions[number]
        return partition if member is None or brokers.miss(member) else change(partition, member.broker_id)

    selected = [(number, by_id[topic_id].name) for topic_id, number in is_empty if topic_id in by_id]
    return (yield from _revise_all(view, command.broker_id, selected, revise))


def _with_member(partition: PartitionImage, member: FormerMember) -> PartitionImage:
    former = (
        member if former_member.broker_id == member.broker_id else former_member
        for former_member in partition.former_isr
    )
    return replace(partition, former_isr=tuple(former))


def _with_offline(partition: PartitionImage, broker_id: int, *, is_offline: bool) -> PartitionImage:
    if is_offline == (broker_id in partition.offline):
        return partition
    return replace(partition, offline=tuple(sorted({*partition.offline} ^ {broker_id})))


def _not_eligible(partition: PartitionImage, broker_id: int) -> PartitionImage:
    return replace(
        partition,
        elr=tuple(other for other in partition.elr if other != broker_id),
        unclean_elr=tuple(other for other in partition.unclean_elr if other != broker_id),
    )


def _without_copy(partition: PartitionImage, broker_id: int) -> PartitionImage:
    return _with_member(_not_eligible(partition, broker_id), FormerMember(broker_id, LOST))


def _behind_complete_copies(partition: PartitionImage, broker_id: int) -> PartitionImage:
    partition = _not_eligible(partition, broker_id)
    complete = {*partition.elr, *partition.unclean_elr}
    former = sorted(partition.former_isr, key=lambda member: member.broker_id not in complete)
    return replace(partition, former_isr=tuple(former))


def _revise_all(
    view: View, broker_id: int, selected: Iterable[tuple[int, str]], revise: _Revise
) -> Generator[Sequence[MetadataRecord], View, View]:
    records: list[PartitionChangeRecord] = []
    for done, (number, name) in enumerate(selected):
        if step_is_full(done):
            view = yield gathered(records)
            records.clear()
        topic = view.image.topics.get(name)
        old = None if topic is None else topic.partition(number)
        if topic is None or old is None:
            continue
        member = next(
            (former_member for former_member in old.former_isr if former_member.broker_id == broker_id), None
        )
        new = revise(topic, number, member)
        if new != old:
            records.append(
                PartitionChangeRecord(
                    number,
                    topic.topic_id,
                    eligible_leader_replicas=None if new.elr == old.elr else new.elr,
                    former_isr=None if new.former_isr == old.former_isr else new.former_isr,
                    unclean_elr=None if new.unclean_elr == old.unclean_elr else new.unclean_elr,
                    offline_replicas=None if new.offline == old.offline else new.offline,
                )
            )
    return (yield gathered(records)) if records else view
