"""Appends to a log whatever is to be done to the records before, as a broker does it over some time."""

from __future__ import annotations

from kafkawire.aliases import Buffer
from logstore.log import Log, LogAppendInfo, Origin
from logstore.preparation import LongPreparation
from logstore.steps import LogSteps


def append_prepared(log: Log, records: Buffer, leader_epoch: int, now_ms: int) -> LogAppendInfo:
    """The same as `Log.append_as_leader`, for a batch of any size."""
    try:
        return log.append_as_leader(records, leader_epoch, now_ms)
    except LongPreparation as work:
        prepared = outcome(work.steps())
        return log.append_as_leader(prepared, leader_epoch, now_ms, origin=Origin.PREPARED)


def outcome(steps: LogSteps[Buffer]) -> Buffer:
    """Do all of the steps at once; raises what they raise."""
    while True:
        try:
            step = next(steps)
        except StopIteration as end:
            prepared: Buffer = end.value
            return prepared
        if step is not None:
            step()
