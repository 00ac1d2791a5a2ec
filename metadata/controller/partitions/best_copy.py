"""Elects the best log of a partition whose replicas may all lack records (KIP-966's unclean recovery).

The brokers report the log ends of their leaderless partitions with their heartbeats. The reports are soft
state: the brokers repeat them, and say how long they have waited. A new controller therefore goes on with the
wait of its predecessor.

The rank of `former_isr` decides which replica a partition cannot do without, and breaks ties. A log that
recovery has shortened or barred ranks behind the intact logs (`reported_logs`).
"""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple
from uuid import UUID

import msgspec

from metadata.controller.commands.all_commands import BrokerHeartbeat
from metadata.controller.decision import ITEMS_PER_STEP, TopicRules, View
from metadata.controller.partitions.election import Change, Election, change_partition
from metadata.controller.partitions.former_isr import (
    Brokers,
    brokers_of,
    former_members,
    last_copy,
    needed_copies,
    with_copies,
)
from metadata.image import PartitionImage
from metadata.log_ends import LogEnd
from metadata.partition_records import gathered
from metadata.records import NO_LEADER, MetadataRecord, PartitionChangeRecord

BRIEF_WAIT: Final = 5.0
"""Seconds for which an election waits for a replica that is not expected to have the best log."""


def best_log(partition: PartitionImage, logs: Mapping[int, LogEnd]) -> int:
    """The replica with the best of `logs`, which are in the order of their ranks.

    Among replicas that had all committed records, the highest (epoch, log end) wins. The higher epoch of any
    other replica may be that of a deposed leader, whose last records were never committed. Such a replica
    wins only if it has all records of the best log so far, or a committed record which that log lacks.
    """
    leader, *others = logs
    for other in others:
        best = logs[leader]
        log = logs[other]
        if log.is_ahead_of(best) and (
            other in partition.unclean_elr
            or log.shares(best, best.end_offset)
            or not best.shares(log, log.high_watermark)
        ):
            leader = other
    return leader


class ReportedLog(NamedTuple):
    """A replica's report, and whether its broker runs on an older disk image."""

    end: LogEnd
    is_older_copy: bool


def _winner(partition: PartitionImage, logs: Mapping[int, ReportedLog]) -> int:
    return best_log(partition, {replica: log.end for replica, log in logs.items()})


class _Reports(msgspec.Struct, frozen=True):
    """The reports of one incarnation of a broker, by topic id and partition."""

    broker_epoch: int
    logs: dict[tuple[UUID, int], ReportedLog]


class BestCopies:
    """The reported logs, and the elections among them."""

    def __init__(self) -> None:
        self._reports: dict[int, _Reports] = {}

    def note(self, command: BrokerHeartbeat) -> None:
        """Keep the reports of a heartbeat. A broker without reports has no leaderless partition."""
        known = self._reports.pop(command.broker_id, None)
        if not command.log_ends:
            return
        if known is None or known.broker_epoch != command.broker_epoch:
            known = _Reports(command.broker_epoch, {})
        for end in command.log_ends:
            known.logs[end.topic_id, end.partition] = ReportedLog(end, command.is_older_copy)
        self._reports[command.broker_id] = known

    def elect(
        self, view: View, command: BrokerHeartbeat, is_alive: Callable[[int], bool]
    ) -> list[MetadataRecord]:
        """Elect leaders for those partitions of a heartbeat whose wait is over."""
        records: list[PartitionChangeRecord] = []
        for topic_id, number in dict.fromkeys(log_end[:2] for log_end in command.log_ends[:ITEMS_PER_STEP]):
            topic = view.image.topics.by_id.get(topic_id)
            partition = None if topic is None else topic.partition(number)
            if topic is None or partition is None or partition.has_leader:
                continue
            rules = view.rules(topic.name)
            if not rules.compares_logs or (partition.elr and not rules.unclean):
                continue
            logs = self._logs(view, (topic_id, number), partition)
            if logs and not self._waits(view, partition, rules, logs, is_alive):
                election = Election.UNCLEAN if rules.unclean else Election.ONLINE
                change = Change(partition.isr, election, best_log=_winner(partition, logs))
                if record := change_partition(topic_id, number, partition, change, rules, brokers_of(view)):
                    records.append(record)
        return list(gathered(records))

    def best_so_far(self, view: View, key: tuple[UUID, int], partition: PartitionImage) -> int:
        """The live replica with the best log; NO_LEADER unless all live replicas have reported."""
        logs = self._logs(view, key, partition)
        live = set(filter(_brokers(view, partition).may_lead, partition.replicas))
        return _winner(partition, logs) if logs and live == logs.keys() else NO_LEADER

    def _logs(self, view: View, key: tuple[UUID, int], partition: PartitionImage) -> dict[int, ReportedLog]:
        """The current reports of the replicas that may lead, by rank."""
        brokers = _brokers(view, partition)
        ranked = with_copies(former_members(partition), partition.replicas, brokers)
        logs = {}
        for replica in filter(brokers.may_lead, dict.fromkeys((*ranked, *partition.replicas))):
            reports = self._reports.get(replica)
            if reports is not None and reports.broker_epoch == brokers.registered[replica].epoch:
                log = reports.logs.get(key)
                if log is not None and log.end.leader_epoch == partition.leader_epoch:
                    logs[replica] = log
        return logs

    def _waits(
        self,
        view: View,
        partition: PartitionImage,
        rules: TopicRules,
        logs: Mapping[int, ReportedLog],
        is_alive: Callable[[int], bool],
    ) -> bool:
        """Whether a replica without a report is still awaited."""
        brokers = _brokers(view, partition)
        copies = with_copies(partition.former_isr, partition.replicas, brokers)
        silent = [
            broker_id
            for broker_id in partition.replicas
            if broker_id not in logs
            and broker_id in brokers.registered
            and broker_id not in partition.offline
        ]
        waited = max(log.end.waited for log in logs.values())
        timeout = view.config.unclean_recovery_timeout
        if rules.unclean:
            is_lost = logs.keys().isdisjoint(copies) and bool(copies)
            return is_lost or (any(map(view.is_active, silent)) and waited < min(timeout, BRIEF_WAIT))
        if last_copy(partition, partition.former_isr, partition.replicas, brokers) not in logs:
            return True
        # The last ISR member keeps its copy and leaves `unclean_elr` if recovery has shortened its log.
        has_last_copy = any(member.broker_id in copies for member in partition.former_isr[:1])
        are_all_shortened = has_last_copy and not partition.unclean_elr
        may_lack_records = are_all_shortened or logs[_winner(partition, logs)].is_older_copy
        needed = {member.broker_id for member in needed_copies(partition.former_isr, partition.unclean_elr)}
        needed.update(partition.unclean_elr)
        if any(
            is_alive(broker_id) or broker_id in needed or (may_lack_records and broker_id in copies)
            for broker_id in silent
        ):
            return waited < timeout
        return any(broker_id in copies for broker_id in silent) and waited < min(timeout, BRIEF_WAIT)


def _brokers(view: View, partition: PartitionImage) -> Brokers:
    return brokers_of(view).without(partition.offline)
