"""The rules that a replica obeys after its topic's promotion. They take no offset.

**Copied producers.** A cluster that gave out its first producer ids before 0.11.0 counts them from 0, as
Apache Kafka does. The source's producer 7 and this cluster's producer 7 are then two programs. If the log
remembered the copied batches, the first batch of our producer 7 could pass for a retry, and would be
acknowledged without being stored. So the replicas of such a cluster forget all that they know from the
batches before the promotion's offset.

A replica can learn of a copied producer again: a restart replays the log, and a follower may copy the first
new batches before the metadata of the promotion arrive. So a replica forgets with each change of its role or
its settings, and keeps what it knows from later batches.

**The log start.** A transaction whose records the promoting leader has deleted gets no abort marker. A
replica outside the ISR may still have those records. As leader, that replica would keep the transaction
open for ever. So the metadata keep the log start of the promotion, and each later leader begins there.
After an unclean election, the leader's log may end before that start. Such a leader begins there with an
empty log. Its new records would otherwise get offsets that the next leader deletes.

**The log end.** A replica outside the ISR may also have copies beyond the promoting leader's log, which were
never committed. After a crash of all replicas it has the longest log, and is elected. A transaction in those
copies would never get a marker. So the metadata keep the promoting leader's epoch and log end too, and a
later leader whose log has not reached that epoch truncates its log there, as a follower would have. If
that left a transaction open, the log would lack both the source's marker and the promotion's, so it stays.
"""

from logstore.log import Log
from logstore.producers.producers import NO_EPOCH, ProducerStates
from metadata.records import MirroredTopicRecord
from replication.settings import ReplicationSettings


def promoted_start(settings: ReplicationSettings, index: int) -> int:
    """The log start of the leader that promoted the partition; 0 if there was no such leader."""
    state = settings.mirrored or settings.promotion
    return 0 if state is None else state.stop_starts.get(index, 0)


def start_of_late_copies(settings: ReplicationSettings, index: int, log: Log) -> int | None:
    """The offset from which a log has copies that the promoting leader lacked, if it can be cut there.

    Raises StorageError.
    """
    state = settings.mirrored or settings.promotion
    if state is None or index not in state.stop_ends:
        return None
    epoch, end = state.stop_ends[index]
    has_late_copies = 0 <= log.latest_epoch < epoch and end < log.end_offset
    if not has_late_copies:
        return None
    if end == promoted_start(settings, index):  # the promoted log was empty
        return end
    # Any other truncation would empty the log: see `LocalReplica.truncate_between_epochs`.
    lowest_cut = max(log.start_offset + 1, log.local_start_offset, log.compaction.compacted_to)
    return end if end >= lowest_cut and log.first_undecided_at(end) is None else None


def forget_copied_producers(producers: ProducerStates, promotion: MirroredTopicRecord, index: int) -> None:
    """Forget the sequences and epochs that a partition knows from its mirror's source.

    A snapshot does not tell where a producer's last marker lies, so that marker counts as copied. The next
    marker is then taken from any coordinator. A copied coordinator epoch could refuse our markers for ever.
    """
    stop_offset = promotion.stop_offsets.get(index, 0)
    if not stop_offset:
        return
    for state in list(producers):
        if state.transaction_start is not None and state.transaction_start < stop_offset:
            continue  # a follower that has yet to copy the end of this transaction
        while state.batches and state.batches[0].last_offset < stop_offset:
            state.batches.popleft()
        was_aborted_by_promotion = state.last_timestamp == promotion.stopped_ms
        if state.marker_offset >= stop_offset and not was_aborted_by_promotion:
            continue
        state.coordinator_epoch = NO_EPOCH
        if not state.batches and state.transaction_start is None:
            producers.forget(state.producer_id)
