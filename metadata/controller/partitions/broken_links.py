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
counts only once every other broker has sent a later heartbeat, or is fenced. Reports about a fenced broker
are ignored, since it leads nothing. A heartbeat costs as much as its report, however many brokers there are.
"""

from collections import OrderedDict
from collections.abc import Collection, Generator, Iterable, Sequence

from metadata.controller.commands.all_commands import BrokerHeartbeat
from metadata.controller.decision import TopicRules, View
from metadata.controller.partitions.bulk_changes import BulkChanges, change_in_steps, find_in_steps
from metadata.controller.partitions.election import Change
from metadata.image import BrokerImage, MetadataImage, PartitionImage
from metadata.records import MetadataRecord


class LinkReports:
    """The brokers' reports of broken links, which name brokers by their broker epochs.

    Heartbeats are numbered. A report is confirmed when the active broker that has been silent for the longest
    time has sent a heartbeat since.
    """

    def __init__(self, image: MetadataImage) -> None:
        self.confirmed: dict[int, frozenset[int]] = {}
        """The reports that count, by the reporter's epoch; see `View`."""
        self._epochs = {broker_id: broker.epoch for broker_id, broker in image.brokers.items()}
        self._ids = {epoch: broker_id for broker_id, epoch in self._epochs.items()}
        self._heartbeats = 0
        self._heard = OrderedDict.fromkeys(self._epochs, 0)
        """The number of the last heartbeat by broker id, oldest first."""
        self._waiting: OrderedDict[int, tuple[frozenset[int], int]] = OrderedDict()
        """Each new report and the number of its first heartbeat, by the reporter's id, oldest first."""
        self._reporters: dict[int, set[int]] = {}
        """The ids of the brokers whose confirmed reports name an epoch."""

    def note(self, view: View, heartbeat: BrokerHeartbeat) -> list[int]:
        """Take a heartbeat. Returns the ids of the brokers whose reports are due for `route_around`."""
        sender = heartbeat.broker_id
        epoch = heartbeat.broker_epoch
        self._note_heard(sender, epoch)
        if not (heartbeat.unreachable or self._waiting or epoch in self.confirmed):
            return []
        report = self._unfenced(view, heartbeat.unreachable) - {epoch}
        known = self.confirmed.get(epoch, frozenset())
        self._confirm(sender, report & known)
        if report <= known:
            self._waiting.pop(sender, None)
        elif sender not in self._waiting or self._waiting[sender][0] != report:
            self._waiting[sender] = report, self._heartbeats
            self._waiting.move_to_end(sender)
        due = {sender, *self._confirm_waiting(view)}
        return sorted(broker_id for broker_id in due if self._epochs[broker_id] in self.confirmed)

    def _note_heard(self, broker_id: int, epoch: int) -> None:
        self._heartbeats += 1
        self._heard[broker_id] = self._heartbeats
        self._heard.move_to_end(broker_id)
        earlier = self._epochs.get(broker_id)
        if earlier == epoch:
            return
        if earlier is not None:  # the reports of an earlier process do not count
            self._confirm(broker_id, frozenset())
            self._waiting.pop(broker_id, None)
            self._ids.pop(earlier, None)
        self._epochs[broker_id] = epoch
        self._ids[epoch] = broker_id

    def _unfenced(self, view: View, epochs: Iterable[int]) -> frozenset[int]:
        """Those of the epochs that belong to unfenced brokers."""
        brokers = ((epoch, view.image.brokers.get(self._ids.get(epoch, -1))) for epoch in epochs)
        return frozenset(
            epoch for epoch, broker in brokers if broker and broker.epoch == epoch and not broker.fenced
        )

    def _confirm_waiting(self, view: View) -> list[int]:
        """Confirm the reports after which all active brokers were heard. Returns their reporters."""
        while self._heard and not view.is_active(next(iter(self._heard))):
            self._heard.popitem(last=False)  # a broker becomes active only by a heartbeat
        all_heard_from = next(iter(self._heard.values()), self._heartbeats)
        reporters = []
        while self._waiting and next(iter(self._waiting.values()))[1] <= all_heard_from:
            reporter, (report, _) = self._waiting.popitem(last=False)
            self._confirm(reporter, self._unfenced(view, report))
            reporters.append(reporter)
        return reporters

    def _confirm(self, reporter: int, report: frozenset[int]) -> None:
        """Replace the confirmed report of a broker."""
        known = self.confirmed.pop(self._epochs[reporter], frozenset())
        if report:
            self.confirmed[self._epochs[reporter]] = report
        for target in known - report:
            self._reporters[target].remove(reporter)
            if not self._reporters[target]:
                del self._reporters[target]
        for target in report - known:
            self._reporters.setdefault(target, set()).add(reporter)

    def unreachable_from(self, view: View, broker: BrokerImage) -> tuple[int, ...]:
        """The ids of the active brokers that cannot reach this broker."""
        reporters = sorted(self._reporters.get(broker.epoch, ()))
        return tuple(reporter for reporter in reporters if view.is_disconnected(reporter, broker.broker_id))

    def unreached_by(self, view: View, reporter: int) -> set[int]:
        """The ids of the active brokers that the broker `reporter` cannot reach."""
        targets = (self._ids.get(epoch, -1) for epoch in self.confirmed.get(self._epochs[reporter], ()))
        return {
            target for target in targets if view.is_active(target) and view.is_disconnected(reporter, target)
        }


def route_around(
    view: View, reporter: int, leaders: Collection[int]
) -> Generator[Sequence[MetadataRecord], View, View]:
    """Change the partitions in which `reporter` is electable, and which one of `leaders` leads, in steps."""
    if not leaders:
        return view

    def pick(partitions: Sequence[PartitionImage]) -> list[int]:
        return [
            number
            for number, partition in enumerate(partitions)
            if partition.leader in leaders and (reporter in partition.isr or reporter in partition.elr)
        ]

    def begin(now: View) -> BulkChanges:
        return BulkChanges(now, lambda partition, rules: _change(now, partition, rules), now.is_active)

    view, selected = yield from find_in_steps(view, pick, view.image.topics.under(reporter))
    return (yield from change_in_steps(view, selected, pick, begin))


def _change(view: View, partition: PartitionImage, rules: TopicRules) -> Change:
    live = [replica for replica in partition.replicas if view.is_active(replica)]
    enough = min(rules.min_isr, len(partition.replicas))

    def support(leader: int) -> int:
        return sum(not view.is_disconnected(replica, leader) for replica in live)

    leader = partition.leader
    if support(leader) < max(enough, len(live) // 2 + 1):
        electable = (
            replica for members in (partition.isr, partition.elr) for replica in live if replica in members
        )
        leader = max((leader, *electable), key=support)
    if leader not in partition.isr:
        return Change((), leader=leader)
    isr = tuple(replica for replica in partition.isr if not view.is_disconnected(replica, leader))
    return Change(isr if len(isr) >= enough else partition.isr, leader=leader)


def is_reached_by_replicas(view: View, partition: PartitionImage, broker_id: int) -> bool:
    """Whether all live replicas of the partition could follow this broker."""
    return not view.unreachable or not any(
        view.is_disconnected(replica, broker_id) for replica in partition.replicas
    )
