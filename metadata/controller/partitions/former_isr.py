"""Ranks the replicas of a partition whose ISR and ELR are both empty.

A replica that left the ISR later had more records, so the partition waits for the last to leave. That replica
leads unless another has a better log (see `best_copy`).

A broker that returns without one of its log directories *misses* the copies there (see `reported_logs`). The
disk may be merely unmounted, so a partition that needs such a copy waits until the directory returns, or
until somebody accepts the loss (`awaited_copies`).

A copy is *lost* if its directory has returned without the log, or if its loss was accepted in advance. The
previous replica in the ranking is then next. Replicas that were never in the ISR come last. Nothing ranks
those replicas among themselves, so the partition waits for all of them. If all copies are lost, any replica
leads with an empty log.

The logs of an unregistered broker are not lost, since the broker may rejoin. Neither are the logs in an
offline log directory.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple
from uuid import UUID

from metadata.controller.decision import View
from metadata.image import BrokerImage, PartitionImage
from metadata.records import FormerMember

LOST: Final = (UUID(int=2),)
"""The log directories of a copy that is gone for good: Kafka's `DirectoryId.LOST`, which no broker has."""
VANISHED: Final = (UUID(int=99),)
"""Those of a last copy whose folder is gone. No broker has this id either, so the copy stays missing."""


class Brokers(NamedTuple):
    """The input of an election: registered brokers, electable brokers, and the leader epoch floor.

    Below the floor, logs may hold records unknown to the metadata.
    """

    registered: Mapping[int, BrokerImage]
    may_lead: Callable[[int], bool]
    epoch_floor: int

    def miss(self, member: FormerMember) -> bool:
        """Whether the replica's broker has started without the directory of the log, which may return."""
        broker = self.registered.get(member.broker_id)
        return broker is not None and is_missing(member, broker.all_log_dirs)

    def lack(self, member: FormerMember) -> bool:
        """Whether the replica's log is known to be lost or missing."""
        return member.log_dirs == LOST or self.miss(member)

    def without(self, offline: Sequence[int]) -> Brokers:
        """The brokers of a partition whose `offline` replicas cannot lead."""
        return self._replace(may_lead=lambda broker_id: broker_id not in offline and self.may_lead(broker_id))


def brokers_of(view: View) -> Brokers:
    """The current state of the brokers."""
    return Brokers(view.image.brokers, view.is_active, view.image.leader_epoch_floor)


def has_directories(before: Sequence[UUID], now: Sequence[UUID]) -> bool:
    """Whether a broker still has all its former log directories; True if either list is unknown."""
    return not before or not now or set(before) <= set(now)


def is_missing(member: FormerMember, directories: Sequence[UUID]) -> bool:
    """Whether a copy that is not lost lies outside these log directories of its broker."""
    return member.log_dirs != LOST and not has_directories(member.log_dirs, directories)


def needed_copies(members: Sequence[FormerMember], unclean_elr: Sequence[int]) -> list[FormerMember]:
    """The copies that may each be the last one with a committed record, while no replica is eligible.

    These are the best-ranked copy, and each copy that was complete when its broker stopped. For example,
    brokers 1 and 2 are in sync. Broker 1 stops and returns without its disk, and broker 2 loses the end of
    its log with its power. Broker 2 ranks first, but only the disk of broker 1 has all records.

    The member that left the ISR last but one is needed too, even if a minimum of 1 has let the partition go
    on without it. The last member syncs its log when it learns that it is alone, but may have lost its power
    before that.
    """
    copies = [member for member in members if member.log_dirs != LOST]
    latest = (*copies[:1], *members[:2])
    return [member for member in copies if member in latest or member.broker_id in unclean_elr]


def awaited_copies(partition: PartitionImage, brokers: Brokers) -> list[int]:
    """The replicas for whose missing directories a partition waits, unless its topic accepts a loss."""
    if partition.isr or partition.elr:
        return []
    needed = needed_copies(partition.former_isr, partition.unclean_elr)
    return [member.broker_id for member in needed if brokers.miss(member)]


def former_isr(
    partition: PartitionImage, isr: Sequence[int], replicas: Sequence[int], brokers: Brokers
) -> tuple[FormerMember, ...]:
    """The former members once the ISR of `partition` is `isr`, and its replicas are `replicas`."""
    leaving = [member for member in partition.isr if member not in isr]
    if not leaving and not partition.former_isr:
        return ()
    leaving.sort(key=lambda member: member != partition.leader)
    newest = [FormerMember(member, _directories_of(brokers, member)) for member in leaving]
    older = [member for member in partition.former_isr if member.broker_id not in leaving]
    return tuple(
        member for member in (*newest, *older) if member.broker_id in replicas and member.broker_id not in isr
    )


def _directories_of(brokers: Brokers, broker_id: int) -> tuple[UUID, ...]:
    broker = brokers.registered.get(broker_id)
    return () if broker is None else broker.log_dirs


def former_members(partition: PartitionImage) -> Sequence[FormerMember]:
    """The former members of the ISR, the latest first."""
    return partition.former_isr or _last_known(partition)


def _last_known(partition: PartitionImage) -> list[FormerMember]:
    """Earlier releases did not record former members."""
    return [
        FormerMember(broker_id, ())
        for broker_id in partition.last_known_elr
        if broker_id in partition.replicas
    ]


def last_copy(
    partition: PartitionImage, members: Sequence[FormerMember], replicas: Sequence[int], brokers: Brokers
) -> int | None:
    """The best-ranked replica that has its log, if it may lead now; None while the partition has to wait."""
    members = members or [member for member in _last_known(partition) if member.broker_id in replicas]
    if not members:
        return None
    copies = with_copies(members, replicas, brokers)
    if all(map(brokers.lack, members)) and not all(map(brokers.may_lead, copies)):
        return None
    return next(filter(brokers.may_lead, copies[:1] or replicas), None)


def with_copies(members: Sequence[FormerMember], replicas: Sequence[int], brokers: Brokers) -> list[int]:
    """The replicas whose logs are not known to be lost or missing, most recent ISR members first."""
    lacking = {member.broker_id for member in members if brokers.lack(member)}
    ranked = dict.fromkeys((*(member.broker_id for member in members), *replicas))
    return [replica for replica in ranked if replica not in lacking]
