"""Tiered logs in memory."""

from msgspec.structs import replace

from logstore.remote.remote_log import RemoteLog
from tests.logstore.recovery.test_absence import LISTED, sync
from tests.rotten_logs import NOW_MS, filled

TIERED = replace(LISTED, remote_storage_enable=True, local_retention_ms=0)
START = 2


def uploaded(storage=None, **config):
    """A synced replica from START on, with three epochs and two transactions, which the bucket has."""
    (replica,) = filled(replace(TIERED, **config), storage=storage)
    log = replica.log
    log.request_start(START)
    log.remote = RemoteLog(START, log.end_offset, epochs=epochs_of(log))
    sync(log)
    return replica


def epochs_of(log):
    return tuple(log._content.epochs.entries)


def offload_to(log, limit, *, urgently=False):
    """Offload while a catalog has the whole log."""
    if due := log.close_due_segments(limit, NOW_MS + 1000, urgently=urgently):
        sync(log)
        known = log.remote
        log.remote = RemoteLog(log.start_offset, log.end_offset, epochs=epochs_of(log))
        log.offload(due, limit, 100)
        log.remote = known
