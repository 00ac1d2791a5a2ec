"""Takes the replicas of a failed log directory offline, and records cordons (KIP-858, KIP-1066).

An offline replica counts like the replica of a broker that stopped uncleanly and is still down. The replica
leaves ISR and ELR, keeps its rank in `former_isr`, and cannot lead. Its broker's next registration decides
whether the copy counts again (see `reported_logs`).
"""

from collections.abc import Generator, Sequence

from metadata.controller.commands.all_commands import BrokerHeartbeat, OfflineReplica
from metadata.controller.decision import TopicRules, View
from metadata.controller.partitions.bulk_changes import BulkChanges
from metadata.controller.partitions.election import Change, Election
from metadata.image import PartitionImage
from metadata.levels import Level, allows
from metadata.records import BrokerLogDirsRecord, MetadataRecord


def note_log_dirs(view: View, command: BrokerHeartbeat) -> Generator[Sequence[MetadataRecord], View, View]:
    """Apply the heartbeat's report of the log directories. The broker repeats what is left out.

    The directories change only after all of their replicas. A replica that leaves the ISR is tied to its
    broker's working directories, which must still include the directory of that replica.
    """
    report = command.log_dirs_report
    broker_id = command.broker_id
    if report is None or not allows(view.image, Level.SELF_MANAGEMENT) or not _is_current(view, command):
        return view
    changes = _going_offline(view, broker_id)
    is_complete = True
    for replica in dict.fromkeys(report.offline_replicas):
        if changes.is_full:
            view = yield changes.records()
            if not _is_current(view, command):
                return view
            changes = _going_offline(view, broker_id)
        is_complete &= _take_offline(view, changes, broker_id, replica)
    records = changes.records()
    broker = view.image.brokers[broker_id]
    failed = (
        tuple(directory for directory in broker.log_dirs if directory in report.offline)
        if is_complete
        else ()
    )
    cordoned = tuple(
        directory for directory in broker.log_dirs if directory in report.cordoned and directory not in failed
    )
    if failed or cordoned != broker.cordoned_log_dirs:
        working = tuple(directory for directory in broker.log_dirs if directory not in failed)
        offline = (*broker.offline_log_dirs, *failed)
        records.append(BrokerLogDirsRecord(broker_id, broker.epoch, working, offline, cordoned))
    return (yield records) if records else view


def _is_current(view: View, command: BrokerHeartbeat) -> bool:
    broker = view.image.brokers.get(command.broker_id)
    return broker is not None and broker.epoch == command.broker_epoch


def _take_offline(view: View, changes: BulkChanges, broker_id: int, replica: OfflineReplica) -> bool:
    """Add a replica's change. Returns False for a stale claim: the broker may have a new replica by now."""
    topic = view.image.topics.by_id.get(replica.topic_id)
    partition = None if topic is None else topic.partition(replica.partition)
    changes.effort += 1
    if topic is None or partition is None or broker_id not in partition.replicas:
        return True
    if broker_id in partition.offline:
        return True
    if partition.leader_epoch != replica.leader_epoch:
        return False
    changes.change(topic, replica.partition)
    return True


def _going_offline(view: View, broker_id: int) -> BulkChanges:
    leaving = frozenset({broker_id})

    def make(partition: PartitionImage, rules: TopicRules) -> Change:
        isr = tuple(replica for replica in partition.isr if replica != broker_id)
        return Change(isr, Election.UNCLEAN if rules.unclean else Election.ONLINE, leaving, offline=leaving)

    return BulkChanges(view, make, view.is_active)
