"""Says what an unclean election would do to the records in the bucket."""

from collections.abc import Sequence
from typing import Final

from kafkawire.private.restore_points import COMPARE_COPIES, CopiesQuery, PartitionCopies
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.backups.status import ask
from kraft.admin.operations.cluster.elections import PlannedElection
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.iceberg.losses import election_warning, table_warnings
from kraft.admin.operations.target import Target

PARTITIONS_PER_CALL: Final = 1000


async def uploaded_records_at_stake(target: Target, elections: Sequence[PlannedElection]) -> list[str]:
    """A line for each partition of which the bucket may have more than the new leader, and each table."""
    lines = []
    new_ends: dict[str, dict[int, int]] = {}
    for election in elections:  # a leader that does not answer may have nothing
        new_ends.setdefault(election.topic, {})[election.partition] = 0
    for leader in sorted({election.after for election in elections}):
        led = [(election.topic, election.partition) for election in elections if election.after == leader]
        for first in range(0, len(led), PARTITIONS_PER_CALL):
            query = CopiesQuery(tuple(led[first : first + PARTITIONS_PER_CALL]))
            try:
                copies = await ask(target, COMPARE_COPIES, query, leader)
            except OperationError as error:
                if error.kind is FailureKind.UNAVAILABLE:
                    lines.append(f"broker {leader} has not compared its logs with a bucket: {error.reason}")
                break  # otherwise the cluster has no bucket, or does not show it
            for found in copies.partitions:
                kept_in_bucket = (found.uploaded_end or 0) if found.is_tiered else 0
                new_ends[found.topic][found.partition] = max(found.local_end, kept_in_bucket)
            if copies.point is not None:
                lines += filter(None, (stake(found, leader, copies.point) for found in copies.partitions))
    of_tables = await table_warnings(
        target, sorted(new_ends), lambda table: election_warning(table, new_ends[table.topic])
    )
    return [*lines, *of_tables.values()]


def stake(copies: PartitionCopies, leader: int, point: int) -> str | None:
    """The line for one partition, if the bucket may be ahead."""
    name = f"{copies.topic}-{copies.partition}"
    restore = shell_safe(t"`kraft backups restore {copies.topic} --at {point} --as NAME`")
    if copies.uploaded_end is None:
        unknown = f"{name}: broker {leader} cannot read the bucket, "
        unknown += f"which may have records from offset {copies.local_end} on"
        if copies.is_tiered:
            return f"{unknown}. Waiting for the store would save them. Otherwise only {restore} has them"
        return f"{unknown}. {restore} has them"
    ahead = copies.uploaded_end - copies.local_end
    if ahead <= 0:
        return None
    known = f"{name}: the bucket has {ahead:,} records that broker {leader} lacks"
    if copies.is_tiered:
        return f"{known}. The new leader keeps them, and waits for the store if necessary"
    return f"{known}. They are removed from the topic, and {restore} has them"
