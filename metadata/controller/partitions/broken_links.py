"""Keeps partitions writable while live brokers cannot reach each other.

Each heartbeat names the brokers that its sender cannot reach. One rule follows from these reports: the
in-sync followers of a partition must reach its leader.

- A leader keeps the partition while a majority of the live replicas reach it, and `min.insync.replicas` of
  them. Otherwise the partition goes to the in-sync or eligible replica that most replicas reach, if that
  is a gain. A leader may have dropped its followers before they report the link.
- Followers that cannot reach the leader leave the ISR, without waiting for `replica.lag.time.max.ms`. They
  stay if the ISR would fall below `min.insync.replicas`: nothing could be committed, and fewer could lead.

A leader changes only for a replica that more replicas reach, so leadership rests while the links stay as
they are. Brokers keep their links to brokers that lead nothing, so the reports outlast the hand-over.

A dead broker is unreachable too, and reports nothing, so it would seem to reach everyone. A report therefore
counts only once every other broker has sent a later heartbeat, or is fenced.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence

from metadata.controller.commands.all_commands import BrokerHeartbeat
from metadata.controller.decision import TopicRules, View
from metadata.controller.partitions.bulk_changes import BulkChanges, change_in_steps, find_in_steps
from metadata.controller.partitions.election import Change
from metadata.image import PartitionImage
from metadata.records import MetadataRecord


class LinkReports:
    """The brokers' reports of broken links. All brokers are named by their broker epochs."""

    def __init__(self) -> None:
        self.confirmed: dict[int, frozenset[int]] = {}
        """The reports that count, by reporter; see `View`."""
        self._waiting: dict[int, tuple[frozenset[int], set[int]]] = {}
        """Each reporter's new report, and the brokers that have been silent since."""

    def note(self, view: View, heartbeat: BrokerHeartbeat) -> list[int]:
        """Take a heartbeat. Returns the ids of the brokers whose reports are due for `route_around`."""
        if not (heartbeat.unreachable or self.confirmed or self._waiting):
            return []
        ids = {each.epoch: broker_id for broker_id, each in view.image.brokers.items()}
        active = {epoch for epoch, broker_id in ids.items() if view.is_active(broker_id)}
        sender = heartbeat.broker_epoch
        report = frozenset(ids.keys() & {*heartbeat.unreachable} - {sender})
        self.confirmed[sender] = report & self.confirmed.get(sender, frozenset())
        if report == self.confirmed[sender]:
            self._waiting.pop(sender, None)
        elif sender not in self._waiting or self._waiting[sender][0] != report:
            self._waiting[sender] = report, set(active)
        due = {sender}
        for reporter, (waiting, silent) in tuple(self._waiting.items()):
            silent.intersection_update(active - {sender})
            if not silent:
                del self._waiting[reporter]
                self.confirmed[reporter] = waiting
                due.add(reporter)
        for reporter in [each for each, targets in self.confirmed.items() if not targets or each not in ids]:
            del self.confirmed[reporter]
        return sorted(ids[each] for each in due & self.confirmed.keys())


def route_around(view: View, reporter: int) -> Generator[Sequence[MetadataRecord], View, View]:
    """Change the partitions in which `reporter` is electable and cannot reach the leader, in steps."""
    leaders = {
        each for each in view.image.brokers if view.is_active(each) and view.is_disconnected(reporter, each)
    }
    if not leaders:
        return view

    def pick(partitions: Sequence[PartitionImage]) -> list[int]:
        return [
            number
            for number, each in enumerate(partitions)
            if each.leader in leaders and (reporter in each.isr or reporter in each.elr)
        ]

    def begin(now: View) -> BulkChanges:
        return BulkChanges(now, lambda partition, rules: _change(now, partition, rules), now.is_active)

    view, selected = yield from find_in_steps(view, pick)
    return (yield from change_in_steps(view, selected, pick, begin))


def _change(view: View, partition: PartitionImage, rules: TopicRules) -> Change:
    live = [each for each in partition.replicas if view.is_active(each)]
    enough = min(rules.min_isr, len(partition.replicas))

    def support(leader: int) -> int:
        return sum(not view.is_disconnected(each, leader) for each in live)

    leader = partition.leader
    if support(leader) < max(enough, len(live) // 2 + 1):
        electable = (each for members in (partition.isr, partition.elr) for each in live if each in members)
        leader = max((leader, *electable), key=support)
    if leader not in partition.isr:
        return Change((), leader=leader)
    isr = tuple(each for each in partition.isr if not view.is_disconnected(each, leader))
    return Change(isr if len(isr) >= enough else partition.isr, leader=leader)


def is_reached_by_replicas(view: View, partition: PartitionImage, broker_id: int) -> bool:
    """Whether all live replicas of the partition could follow this broker."""
    return not view.unreachable or not any(
        view.is_disconnected(each, broker_id) for each in partition.replicas
    )
