"""The holds on each replica of a mirrored or promoted topic (see `replication.holds`)."""

from typing import Final

from logstore.log import Origin
from metadata.image import PartitionImage
from replication.holds import Hold
from replication.leader import LeaderRole
from replication.mirrors.promoted import forget_copied_producers, promoted_start, start_of_late_copies
from replication.mirrors.rules import due_truncation, read_only_error, takes_markers
from replication.partition import LocalReplica


class _Mirror(Hold[LocalReplica]):
    """Keeps a log equal to its source's log: only the mirror appends, deletes and truncates."""

    checks_appends = True

    def check_append(
        self, replica: LocalReplica, leader: LeaderRole, origin: Origin | None, now: float, is_urgent: bool
    ) -> None:
        mirrored = replica.settings.mirrored
        is_copy = origin is None
        ends_own_transaction = origin is Origin.COORDINATOR and takes_markers(mirrored)
        if mirrored is not None and not (is_copy or ends_own_transaction):
            raise read_only_error(replica.topic, mirrored)

    def deletable_end(self, replica: LocalReplica) -> int:
        return replica.log.start_offset  # the log start follows the source's

    def prepare_role(self, replica: LocalReplica, image: PartitionImage) -> bool:
        if not _adopt_promoted_range(replica, image):
            return False
        offset = due_truncation(replica.settings.mirrored, replica.index, replica.log, image.leader_epoch)
        return offset is None or replica.truncate_between_epochs(offset) is None

    def configured(self, replica: LocalReplica) -> None:
        forget_deleted_transactions(replica)

    def replicated(self, replica: LocalReplica) -> None:
        forget_deleted_transactions(replica)


class _PromotedMirror(Hold[LocalReplica]):
    """Keeps the former source's transactions and producers from disturbing ours (see `promoted`)."""

    def prepare_role(self, replica: LocalReplica, image: PartitionImage) -> bool:
        return _adopt_promoted_range(replica, image)

    def configured(self, replica: LocalReplica) -> None:
        forget_deleted_transactions(replica)
        settings = replica.settings
        if settings.promotion is not None and settings.forgets_copied_producers:
            forget_copied_producers(replica.log.producers, settings.promotion, replica.index)

    def replicated(self, replica: LocalReplica) -> None:
        forget_deleted_transactions(replica)


MIRROR: Final = _Mirror("mirror")
PROMOTED_MIRROR: Final = _PromotedMirror("promoted mirror")


def _adopt_promoted_range(replica: LocalReplica, image: PartitionImage) -> bool:
    """Let an elected replica remove the copies that the promoting leader had deleted, or never had.

    Returns False if a busy log has put that off. An elected replica waits for a queued log start anyway.
    """
    is_elected = image.leader == replica.local_id and not isinstance(replica.role, LeaderRole)
    start = promoted_start(replica.settings, replica.index)
    log = replica.log
    if not is_elected:
        return True
    end = start_of_late_copies(replica.settings, replica.index, log)
    if end is not None and replica.truncate_between_epochs(end) is not None:
        return False
    if start <= log.requested_start:
        return True
    if start <= log.end_offset:
        replica.delete_before(start)
    else:
        replica.restart_at(start)
    return start <= log.end_offset


def forget_deleted_transactions(replica: LocalReplica) -> None:
    """Close the copied transactions that have no record left.

    No marker may ever end such a transaction. The source may have deleted the marker before it was copied,
    and a leader that has never had the records cannot abort them at a promotion. The transaction would then
    hold back `read_committed` for ever. A restart may bring the transaction back from a snapshot, so the rule
    also holds after the promotion.
    """
    settings = replica.settings
    end = replica.log.start_offset
    if settings.stop_offsets is not None:
        end = min(end, settings.stop_offsets.get(replica.index, 0))
    elif settings.mirrored is None or takes_markers(settings.mirrored):
        return
    producers = replica.log.producers
    if not producers.incomplete and producers.close_transactions_before(end):
        replica.notify_watchers()
