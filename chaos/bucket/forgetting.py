"""The judge's rule that no removed record outlives its bound.

The rule searches the bytes of all objects, so it trusts neither the catalogs nor the brokers' readers.
"""

from collections.abc import Iterator

from chaos.bucket.judged_cluster import JudgedCluster
from chaos.bucket.ledger import local_batches
from chaos.bucket.stores import LATENCY
from chaos.cluster.checks.convergence import stored_records
from chaos.cluster.checks.invariants import ViolationError
from kraft.server.broker.bucket.upload import uploader
from replication.backups.expiry import deletion_wait_ms, undisturbed_forgetting_ms

WORK_INTERVALS = 8
WORK_SECONDS = 3.0
"""The least time for the work itself: each job wakes once in an interval, and takes several steps."""


class ForgettingJudge:
    """Judges a healed cluster. The bound does not run while a broker reports a problem with the bucket.

    The bound's wait for a new coordinator is granted only from `healed_at` on, the end of the faults and
    of their late effects. The bound excludes the work, whose time depends on the size of the logs. So each
    round of a renewal adds an interval, and each request to the store adds its mean time. The history's own
    patience ends any endless work.
    """

    def __init__(self, healed_at: float) -> None:
        self._healed_at = healed_at
        self._overdue_at: dict[str, float] = {}
        self._seen_catalogs = 0
        self._seen_requests = 0

    def unforgotten(self, own: JudgedCluster) -> Iterator[str]:
        """Removed records that the bucket still has. Raises ViolationError for one beyond its bound."""
        setup = own.setup
        now = own.world.simulator.now
        settings = round(setup.backup_retention * 1000), round(setup.backup_interval * 1000)
        may_delete_at = self._healed_at + deletion_wait_ms(*settings) / 1000
        allowed = (
            undisturbed_forgetting_ms(*settings) / 1000
            + WORK_INTERVALS * setup.backup_interval
            + WORK_SECONDS
        )
        if _is_hindered(own):
            self._overdue_at.clear()
        work = self._seconds_of_new_work(own)
        self._overdue_at = {place: at + work for place, at in self._overdue_at.items()}
        stored = b"".join(own.store.objects.values())
        remaining = [place for value, place in _removed_values(own).items() if value in stored]
        for place in remaining:
            if now > self._overdue_at.setdefault(place, max(now, may_delete_at) + allowed):
                raise ViolationError(
                    f"{place} was removed over {allowed:g} s ago, and is still in the bucket"
                )
        return (f"{place} was removed, and is still in the bucket" for place in remaining)

    def _seconds_of_new_work(self, own: JudgedCluster) -> float:
        """The time for the rounds of renewals and for the requests since the last call."""
        catalogs = own.catalogs.committed[self._seen_catalogs :]
        rounds = sum(any(copy.remote.renewal for copy in judged.copies.values()) for judged in catalogs)
        requests = len(own.store.requests) - self._seen_requests
        self._seen_catalogs += len(catalogs)
        self._seen_requests += requests
        return rounds * own.setup.backup_interval + requests * sum(LATENCY)


def renewal_seconds(own: JudgedCluster) -> float:
    """The time of one renewal of all compacted logs, at the few bytes that a simulated round may renew."""
    copies = own.catalogs.committed[-1].copies.values() if own.catalogs.committed else ()
    size = sum(copy.remote.size for copy in copies if copy.ledger.was_compacted)
    return size / uploader.RENEWED_BYTES * own.setup.backup_interval


def _is_hindered(own: JudgedCluster) -> bool:
    brokers = filter(None, map(own.broker, own.brokers))
    has_problem = any(broker.context.bucket.service.access.problems for broker in brokers)
    return has_problem or any(topic.restored for topic in own.image.topics)


def _removed_values(own: JudgedCluster) -> dict[bytes, str]:
    """The values that no replica of any topic has any more, each with the place where it was."""
    removed: dict[bytes, str] = {}
    live: list[bytes] = []
    for ledger in own.ledgers.values():
        records = stored_records(ledger.last.between(0, ledger.last.end))
        logs = (
            []
            if ledger.is_deleted
            else [replica.log for replica in own.replicas((ledger.topic, ledger.index))]
        )
        offsets: set[int] = set()
        for log in logs:
            offsets.update(range(log.start_offset, log.local_start_offset))  # tiered records
            on_disk = stored_records(local_batches(log, log.start_offset, log.end_offset))
            offsets.update(record.offset for record in on_disk if record.offset >= log.start_offset)
        for record in records:
            if record.offset in offsets:
                live.append(record.value or b"")
            elif _is_distinct(record.value) and not ledger.topic.startswith("__"):
                removed[record.value or b""] = f"offset {record.offset} of {ledger.name}"
    live_bytes = b"\0".join(live)
    return {value: place for value, place in removed.items() if value not in live_bytes}


def _is_distinct(value: bytes | None) -> bool:
    """Whether a value is too long to occur in an object by chance."""
    return value is not None and len(value) >= 8
