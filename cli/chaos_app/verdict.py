"""The outcome of each fault, and the verdict of a whole trial. A core. These types are also `report.json`."""

from collections.abc import Sequence
from enum import StrEnum
from typing import Final

import msgspec

from cli.chaos_app.comparison import Difference, Flaw
from cli.chaos_app.errors import InconclusiveError
from cli.chaos_app.faults import FAULTS
from cli.chaos_app.traffic import Moment

PASSED: Final = "passed"
INCONCLUSIVE: Final = "inconclusive"


class Outcome(StrEnum):
    """What has come of a fault."""

    SURVIVED = "survived"
    FAILED = "failed"
    UNCONFIRMED = "unconfirmed"
    """One run has failed, and its repetitions have not."""
    NOT_FIRED = "not fired"
    NOT_APPLICABLE = "not applicable"
    NOT_TRIED = "not tried"


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """A failed run, with its lesson. A stuck program has `last_words` from its log."""

    flaw: Flaw
    summary: str
    difference: Difference
    story: str
    timeline: tuple[Moment, ...]
    last_words: tuple[str, ...]
    cause: str
    remedy: str
    command: str


class FaultResult(msgspec.Struct, frozen=True, kw_only=True):
    """`details` has a few words on the outcome. `seconds` is the time of all runs for this fault."""

    fault: str
    outcome: Outcome
    details: str = ""
    seconds: float = 0.0
    finding: Finding | None = None


class TrialReport(msgspec.Struct, frozen=True, kw_only=True):
    """`verdict` is PASSED, INCONCLUSIVE or a Flaw. `compared` has a line for each output."""

    verdict: str
    summary: str
    remedy: str = ""
    guarantee: str
    compared: tuple[str, ...]
    faults: tuple[FaultResult, ...]
    seconds: float


def first_finding(results: Sequence[FaultResult]) -> Finding | None:
    """The first confirmed finding, which gives the verdict."""
    return next((result.finding for result in results if result.outcome is Outcome.FAILED), None)


def doubt_about(results: Sequence[FaultResult]) -> InconclusiveError | None:
    """Why a trial without a confirmed finding has not passed; None if it has passed.

    Most of the faults that concern the program must have fired, and a kill must be among them.
    """
    for result in results:
        if result.outcome is Outcome.UNCONFIRMED and result.finding is not None:
            reason = f"{result.fault} has failed once ({result.details}), but not in its repetitions"
            return InconclusiveError(
                reason, f"A rare failure is still a failure. Try again: {result.finding.command}"
            )

    applicable = [result for result in results if result.outcome is not Outcome.NOT_APPLICABLE]
    survived = [result for result in applicable if result.outcome is Outcome.SURVIVED]
    if not applicable:
        return InconclusiveError("none of these faults concerns the program", "Leave out --fault.")
    longer = "Give the program a longer input, of a few hundred records."
    if len(survived) * 2 <= len(applicable):
        return InconclusiveError(f"only {len(survived)} of {len(applicable)} faults have fired", longer)
    if _has_kill(applicable) and not _has_kill(survived):
        return InconclusiveError("no fault that kills the program has fired", longer)
    return None


def _has_kill(results: Sequence[FaultResult]) -> bool:
    return any(FAULTS[result.fault].kills for result in results)
