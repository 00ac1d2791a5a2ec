"""Log appends that include the preparation steps that a broker spreads over time."""

from kafkawire.aliases import Buffer
from logstore.log import Log, LogAppendInfo, Origin
from logstore.preparation import LongPreparation
from logstore.steps import LogSteps, run


def append_prepared(log: Log, records: Buffer, leader_epoch: int, now_ms: int) -> LogAppendInfo:
    """The same as `Log.append_as_leader`, for a batch of any size."""
    appended = log.append_as_leader(records, leader_epoch, now_ms)
    if isinstance(appended, LongPreparation):
        prepared = outcome(appended.steps())
        appended = log.append_as_leader(prepared, leader_epoch, now_ms, origin=Origin.PREPARED)
    assert isinstance(appended, LogAppendInfo)
    return appended


def outcome(steps: LogSteps[Buffer | None]) -> Buffer:
    """Run all steps at once, propagating their errors."""
    prepared = run(steps)
    assert prepared is not None
    return prepared
