"""The order of the runs: two clean runs, and then one run for each fault.

Each run has one fault and a fresh cluster, so that a finding has one cause. A failure becomes a finding only
if it happens again, and if a further clean run still agrees with the first ones.
"""

import shlex
import time
from collections.abc import Callable, Sequence
from itertools import count
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from cli.chaos_app.comparison import CHECK, Comparison, Expectation, Flaw, Outputs, has_same_records
from cli.chaos_app.errors import InconclusiveError, UnfitProgramError
from cli.chaos_app.faults import FAULTS, Fault
from cli.chaos_app.feed import Inputs
from cli.chaos_app.habits import Habits
from cli.chaos_app.lessons import likely_mistake
from cli.chaos_app.progress import Progress
from cli.chaos_app.run import Run, RunResult
from cli.chaos_app.stage import Stage
from cli.chaos_app.verdict import (
    INCONCLUSIVE,
    PASSED,
    FaultResult,
    Finding,
    Outcome,
    TrialReport,
    doubt_about,
    first_finding,
)
from cli.chaos_app.wording import describe_difference, describe_rule, describe_sizes, describe_survival
from kraft.admin.operations.safe_text import counted

REPETITIONS: Final = 3
"""The further runs in which a failure may happen again. Some failures need a little bad luck."""


class Trial:
    """All runs for one program. The program's logs go into the directory `logs`."""

    def __init__(self, stage: Stage, inputs: Inputs, progress: Progress, logs: Path) -> None:
        self._stage = stage
        self._options = stage.options
        self._inputs = inputs
        self._progress = progress
        self._logs = logs
        self._run_numbers = count(1)
        self._clean_runs: list[RunResult] = []
        self._expectation: Expectation | None = None
        self._results = {
            name: FaultResult(fault=name, outcome=Outcome.NOT_TRIED) for name in self._options.faults
        }

    async def conduct(self) -> TrialReport:
        """Raises UnfitProgramError."""
        began = time.monotonic()
        try:
            await self._run_clean("clean run")
            await self._run_clean("clean run, paced")
            await self._try_faults()
            doubt = doubt_about(list(self._results.values()))
        except InconclusiveError as error:
            doubt = error
        return self._report(doubt, time.monotonic() - began)

    @property
    def _habits(self) -> Habits | None:
        return self._clean_runs[0].habits if self._clean_runs else None

    async def _run(self, label: str, fault: Fault | None, is_right: Callable[[Outputs], bool]) -> RunResult:
        self._progress.begin(label)
        log = self._logs / f"{next(self._run_numbers):02}-{'clean' if fault is None else fault.name}.log"
        log.write_bytes(b"")
        result = await Run(self._stage, self._inputs, self._habits, is_right, log).perform(fault)
        self._require_reset(result)
        return result

    # -- clean runs -------------------------------------------------------------------------------

    async def _run_clean(self, label: str) -> None:
        """Run without a fault, and learn from all clean runs so far. Raises InconclusiveError."""
        result = await self._run(label, None, self._is_like_clean_runs)
        self._progress.end(describe_sizes(result.outputs))
        self._require_results(result)
        self._clean_runs.append(result)
        if len(self._clean_runs) > 1:
            outputs = [run.outputs for run in self._clean_runs]
            input_size = sum(map(len, self._inputs.values()))
            self._expectation = Expectation(outputs, self._options.comparison, input_size)

    def _is_like_clean_runs(self, outputs: Outputs) -> bool:
        if self._expectation is not None:
            return self._expectation.compare(outputs).difference is None
        first = self._clean_runs[0].outputs if self._clean_runs else None
        return first is not None and has_same_records(first, outputs, self._options.comparison)

    def _require_results(self, result: RunResult) -> None:
        for topic in result.traffic.written_topics & self._options.inputs.files.keys():
            raise UnfitProgramError(
                f"the program writes to its own input, {topic}. Let it only read that topic."
            )
        if result.is_stuck:
            last_words = "".join(f" Its last line was: {line}" for line in result.last_words[-1:])
            remedy = f"Try it with `kraft dev -- COMMAND` and this input.{last_words}"
            raise InconclusiveError("the program does not finish the input, even without a fault", remedy)
        for topic in self._options.outputs:
            if not result.outputs[topic]:
                others = sorted(result.traffic.written_topics - set(self._options.outputs))
                hint = f" It has written to {', '.join(others)}." if others else ""
                remedy = f"Check the topic's name, and the format of the input.{hint}"
                raise InconclusiveError(
                    f"the program writes nothing to {topic}, even without a fault", remedy
                )
        if self._options.check is not None and not _new_lines(result):
            raise InconclusiveError(
                "--check prints nothing that it did not print before the program's start",
                "Let --check print the program's results, and let --reset delete them.",
            )

    def _require_reset(self, result: RunResult) -> None:
        """The rows of an earlier run would hide a loss."""
        if self._clean_runs and _lines(result.leftovers) & _new_lines(self._clean_runs[0]):
            reason = "--check still prints results of an earlier run"
            raise InconclusiveError(reason, "Delete them with --reset COMMAND.")

    # -- faults -----------------------------------------------------------------------------------

    async def _try_faults(self) -> None:
        for name in self._options.faults:
            began = time.monotonic()
            result = await self._try(FAULTS[name])
            self._results[name] = replace(result, seconds=round(time.monotonic() - began, 1))
            if result.outcome is Outcome.FAILED and not self._options.keeps_going:
                return

    async def _try(self, fault: Fault) -> FaultResult:
        assert self._habits is not None
        for need in fault.needs:
            if not need.is_met_by(self._habits):
                return FaultResult(fault=fault.name, outcome=Outcome.NOT_APPLICABLE, details=need.value)

        runs = [await self._run_with(fault, fault.name)]
        if self._has_failed(fault, runs[0]):
            for _ in range(REPETITIONS):
                runs.append(await self._run_with(fault, f"{fault.name}, again"))
                if self._has_failed(fault, runs[-1]):
                    break
            await self._run_clean("clean run")  # it may show that a further field varies
        return self._judge(fault, runs)

    async def _run_with(self, fault: Fault, label: str) -> RunResult:
        result = await self._run(label, fault, lambda outputs: not self._compare(fault, outputs).difference)
        judged = self._judge(fault, [result])
        self._progress.end(judged.details, judged.outcome)
        if judged.finding is not None and not result.has_fired:
            raise InconclusiveError(
                f"{judged.details}, although no fault has fired",
                "The program's result depends on the timing of its input, or on the time.",
            )
        return result

    def _compare(self, fault: Fault, outputs: Outputs) -> Comparison:
        assert self._expectation is not None
        return self._expectation.compare(outputs, judges_order=fault.keeps_order)

    def _has_failed(self, fault: Fault, result: RunResult) -> bool:
        """A program that looks stuck has not failed, as long as all its results are there."""
        return self._compare(fault, result.outputs).difference is not None

    def _judge(self, fault: Fault, runs: Sequence[RunResult]) -> FaultResult:
        failed = [result for result in runs if self._has_failed(fault, result)]
        if failed:
            finding = self._finding(fault, failed[0])
            outcome = Outcome.FAILED if len(failed) > 1 else Outcome.UNCONFIRMED
            return FaultResult(fault=fault.name, outcome=outcome, details=finding.summary, finding=finding)
        first = runs[0]
        if first.obstacle is not None:
            return FaultResult(fault=fault.name, outcome=Outcome.NOT_FIRED, details=first.obstacle)
        details = describe_survival(self._compare(fault, first.outputs), first.restarts)
        return FaultResult(fault=fault.name, outcome=Outcome.SURVIVED, details=details)

    def _finding(self, fault: Fault, result: RunResult) -> Finding:
        difference = self._compare(fault, result.outputs).difference
        assert difference is not None
        flaw = difference.flaw
        summary = describe_difference(difference)
        if result.is_stuck and flaw is not Flaw.REPEATED:
            flaw = Flaw.STUCK
            summary = f"the program does not finish, and {summary}"
        mistake = likely_mistake(fault.name, flaw, result.traffic)
        return Finding(
            flaw=flaw,
            summary=summary,
            difference=difference,
            story=fault.story,
            timeline=tuple(result.traffic.timeline.moments),
            last_words=result.last_words if flaw is Flaw.STUCK else (),
            cause=mistake.cause,
            remedy=mistake.remedy_for(result.traffic.client_names),
            command=replay_command(self._options.words, fault.name),
        )

    def _report(self, doubt: InconclusiveError | None, seconds: float) -> TrialReport:
        results = tuple(self._results.values())
        survived = sum(result.outcome is Outcome.SURVIVED for result in results)
        outputs = [] if self._expectation is None else self._expectation.outputs
        report = TrialReport(
            verdict=PASSED,
            summary=f"the results were right after {counted(survived, 'fault')}",
            guarantee=self._options.comparison.guarantee,
            compared=tuple(map(describe_rule, outputs)),
            faults=results,
            seconds=round(seconds, 1),
        )
        if finding := first_finding(results):
            return replace(report, verdict=finding.flaw, summary=finding.summary, remedy=finding.remedy)
        if doubt is not None:
            return replace(report, verdict=INCONCLUSIVE, summary=doubt.reason, remedy=doubt.remedy)
        return report


def _lines(outputs: Outputs) -> set[str]:
    return {str(line.value) for line in outputs.get(CHECK, ())}


def _new_lines(result: RunResult) -> set[str]:
    """The lines of `--check` that the run has added."""
    return _lines(result.outputs) - _lines(result.leftovers)


def replay_command(words: Sequence[str], fault: str) -> str:
    """The user's command line, with this fault in place of any others."""
    end = words.index("--")
    flags = []
    remaining = iter(words[:end])
    for word in remaining:
        if word == "--fault":
            next(remaining, None)
        elif not word.startswith("--fault=") and word != "--keep-going":
            flags.append(word)
    return shlex.join([*flags, "--fault", fault, *words[end:]])
