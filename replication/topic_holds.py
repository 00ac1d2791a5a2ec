"""Places the holds that follow from a topic's settings (see `replication.holds`)."""

from replication.mirrors.holds import MIRROR, PROMOTED_MIRROR
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from replication.tiers.limits import BACKUP, TIERED_TOPIC


def configure_replica(replica: LocalReplica, settings: ReplicationSettings) -> None:
    """Apply new settings, with their holds. The replica's log must have its new configuration already."""
    place_topic_holds(replica, settings)
    replica.configure(settings)


def place_topic_holds(replica: LocalReplica, settings: ReplicationSettings) -> None:
    """Place the holds that the settings call for, and release the others."""
    wanted = {
        MIRROR: settings.mirrored is not None,
        PROMOTED_MIRROR: settings.stop_offsets is not None,
        BACKUP: settings.has_bucket,
        TIERED_TOPIC: replica.log.config.remote_storage_enable,
    }
    for hold, is_wanted in wanted.items():
        if is_wanted:
            replica.holds.place(hold, first=True)  # "read-only" helps a client more than "the disk is full"
        else:
            replica.holds.release(hold)
