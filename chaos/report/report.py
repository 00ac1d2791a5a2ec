"""The report of a run: a page and a chart with the verdict and the command to reproduce it.

All types are plain values. The caller fills in a `RunRecord`, even for an interrupted run. Times are seconds
since the start of the run.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum
from typing import NamedTuple

from chaos.judge.anomalies import Judgement


class FaultSpan(NamedTuple):
    """A fault of `kind` ("kill", "cut", …) on `target`, a node name from `RunRecord.nodes`.

    `end` is None if the fault was never healed. An instantaneous fault ends at its start.
    """

    kind: str
    target: str
    start: float
    end: float | None
    text: str = ""


class Rates(NamedTuple):
    """Records of the second that begins at `at`."""

    at: float
    acknowledged: int
    read: int


class Latency(NamedTuple):
    """Acknowledgement latency in the interval that begins at `at`, in milliseconds."""

    at: float
    p50: float
    p99: float
    longest: float


class Unavailability(NamedTuple):
    """An outage: requests were pending but unacknowledged from `start` to `end`. `text` says where."""

    start: float
    end: float
    text: str = ""


class ReportedElection(NamedTuple):
    """A leader change. `what` is "controller", "partition" or "coordinator"."""

    at: float
    what: str
    text: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunRecord:
    """All reported data of a run. `command` repeats the run; `figures` holds further totals by name.

    `interrupted` is the reason for an early end, or None. `judgement` is None if the run was not judged.
    `unproven` is the reason why a completed run shows too little, or None. `complaints` lists problems found
    outside the history. `omitted_faults` are the kinds that were asked for, and never injected.
    """

    title: str
    seed: int | None
    command: str
    version: str
    started: datetime
    duration: float
    nodes: Sequence[str] = ()
    faults: Sequence[FaultSpan] = ()
    rates: Sequence[Rates] = ()
    latencies: Sequence[Latency] = ()
    unavailable: Sequence[Unavailability] = ()
    elections: Sequence[ReportedElection] = ()
    judgement: Judgement | None = None
    interrupted: str | None = None
    unproven: str | None = None
    omitted_faults: Sequence[str] = ()
    complaints: Sequence[str] = ()
    figures: Mapping[str, str] = field(default_factory=dict)


class Verdict(Enum):
    """The overall result of a run."""

    HELD = "HELD"
    BROKEN = "BROKEN"
    INTERRUPTED = "INTERRUPTED"
    """No problem was found before the interruption."""
    INCONCLUSIVE = "INCONCLUSIVE"
    """The run has ended without a problem, but it had too few faults, records or checks."""


def verdict_of(record: RunRecord) -> tuple[Verdict, str]:
    """The verdict and a one-sentence reason."""
    judgement = record.judgement
    counts = {} if judgement is None else judgement.counts
    wrong = [f"{kind.value} {count:,}" for kind, count in counts.items() if count] + [*record.complaints]
    if wrong:
        early = "; the run was interrupted as well" if record.interrupted is not None else ""
        return Verdict.BROKEN, f"The cluster violated its guarantees: {', '.join(wrong)}{early}."
    if record.interrupted is not None:
        return Verdict.INTERRUPTED, f"{record.interrupted}. No violation was found until then."
    if record.unproven is not None:
        return Verdict.INCONCLUSIVE, f"No violation was found, but {record.unproven}"
    if judgement is None:
        return Verdict.INCONCLUSIVE, "The run was not judged."
    totals = judgement.totals
    if not totals.acknowledged or not totals.read:
        return Verdict.INCONCLUSIVE, "No record was acknowledged and read: this run shows nothing."
    if not record.faults:
        return Verdict.INCONCLUSIVE, "No fault was injected: this run shows nothing."
    faults = f"{len(record.faults):,} fault{'' if len(record.faults) == 1 else 's'}"
    sentence = f"{totals.acknowledged:,} records acknowledged through {faults}: all there, once, in order."
    if totals.unjudged:
        sentence += f" {totals.unjudged:,} were not checked."
    return Verdict.HELD, sentence


class Total(NamedTuple):
    """One figure of a run. `bad` marks a non-zero figure that should be zero."""

    name: str
    value: str
    bad: bool = False


def totals_of(record: RunRecord) -> list[Total]:
    """The headline figures of a run."""
    totals: list[Total] = []
    judgement = record.judgement
    if judgement is not None:
        counted = judgement.totals
        lost = judgement.lost
        duplicated = judgement.duplicated
        reordered = judgement.reordered
        others = sum(judgement.counts.values()) - lost - duplicated - reordered
        totals += [
            Total("sent", f"{counted.sent:,}"),
            Total("acknowledged", f"{counted.acknowledged:,}"),
            Total("read", f"{counted.read:,}"),
            Total("lost", f"{lost:,}", lost > 0),
            Total("duplicated", f"{duplicated:,}", duplicated > 0),
            Total("reordered", f"{reordered:,}", reordered > 0),
            Total("other anomalies", f"{others:,}", others > 0),
        ]
    longest = max((window.end - window.start for window in record.unavailable), default=0.0)
    totals += [
        Total("faults", f"{len(record.faults):,}"),
        Total("longest unavailable", f"{longest:.2f} s"),
        Total("elections", f"{len(record.elections):,}"),
    ]
    if judgement is not None and judgement.totals.transactions:
        counted = judgement.totals
        totals.append(
            Total("of transactions committed", f"{counted.committed:,} of {counted.transactions:,}")
        )
    return totals + [Total(name, value) for name, value in record.figures.items()]
