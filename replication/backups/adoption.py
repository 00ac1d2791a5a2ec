"""Decides what a cluster takes from a newer catalog that its metadata do not know.

Such a catalog is either a clone's, or the cluster's own from before its machines went back to an older state.
The two can look exactly alike. So the catalog may add records to a partition, but it never removes any that
this cluster's retention would keep.
"""

from typing import NamedTuple

from logstore.remote.extents import Reading
from logstore.remote.head_retention import expirable_end
from logstore.remote.remote_log import RemoteLog
from logstore.retention_policy import RetentionPolicy


class Comparison(NamedTuple):
    """The effect of replacing a partition's committed remote log by the log of an unknown catalog."""

    adds: bool
    removes: bool


def compare(own: RemoteLog, other: RemoteLog, policy: RetentionPolicy) -> Reading[Comparison]:
    """Records that `policy` expires do not count as removed.

    Only the size of `own` counts for `retention.bytes`. Otherwise a clone's records could displace ours.
    """
    agreed_end = own.agreed_end(other.epochs, other.end_offset)
    first_new = max(agreed_end, own.start_offset, other.start_offset)
    adds = other.end_offset > first_new
    if own.end_offset > first_new:
        return Comparison(adds, removes=True)
    removed_end = min(other.start_offset, own.end_offset)
    removes = removed_end > own.start_offset and removed_end > (yield from expirable_end(own, policy))
    return Comparison(adds, removes)
