"""A trial from options to exit status: the run, the verdict and the saved files."""

import asyncio
import shutil
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from rich.console import Console

from chaos.harness.account import run_record
from chaos.harness.clients.journal import events
from chaos.harness.interruptions import InterruptedRun, Interruptions
from chaos.harness.nemeses.disks import NoSpace
from chaos.harness.nemeses.power import PowerLoss
from chaos.harness.nemeses.stalls import StalledDirectory
from chaos.harness.options import HarnessOptions, OptionError
from chaos.harness.power.mounting import enter_private_mounts
from chaos.harness.run import Run
from chaos.harness.verdict import has_failed, held, verdict_lines
from chaos.judge.anomalies import Judgement, check
from chaos.judge.history import Event
from chaos.judge.history_file import HistoryWriter
from chaos.judge.lost_times import after_restores
from chaos.report.writing import require_drawing, write_report
from kraft.process.printable import printable

HELD = 0
FAILED = 1
INCONCLUSIVE = 3
INTERRUPTED = 130


def run_chaos(options: HarnessOptions, console: Console) -> int:
    """Return the exit status: HELD only if the run completed without a violation."""
    require_drawing()
    options.out.mkdir(parents=True, exist_ok=True)
    if options.keep and (options.out / "data").exists():
        raise OptionError(f"--keep: {options.out / 'data'} exists already")
    directory = options.out / "data" if options.keep else Path(tempfile.mkdtemp(prefix="kraft-chaos-"))
    with Interruptions() as interruptions:
        try:
            return _tried(Run(options, directory.absolute(), console), interruptions)
        finally:
            if not options.keep:
                shutil.rmtree(directory, ignore_errors=True)


def _tried(run: Run, interruptions: Interruptions) -> int:
    """Execute and judge the run, and write its report even after a failure. Returns the exit status."""
    options = run.options
    run.directory.mkdir(exist_ok=True)
    if not {PowerLoss.name, NoSpace.name, StalledDirectory.name}.isdisjoint(options.nemeses):
        enter_private_mounts()
    status = asyncio.run(_interruptible(run, interruptions))
    try:
        judgement = judge(run, interruptions)
    except InterruptedRun:
        run.failure = "interrupted"
        status = INTERRUPTED
        judgement = check(())
    html, _ = write_report(run_record(run, judgement), options.out)
    for line in [*verdict_lines(run, judgement), f"report: {html}"]:
        run.console.print(printable(line, keep="\n"), highlight=False, markup=False, soft_wrap=True)
    if status:
        return status
    if held(run, judgement):
        return HELD
    keep_evidence(run, options.out / "evidence")
    return FAILED if has_failed(run, judgement) else INCONCLUSIVE


async def _interruptible(run: Run, interruptions: Interruptions) -> int:
    """Execute the run and clean up. Returns INTERRUPTED if a signal ended the run, otherwise 0."""
    loop = asyncio.get_running_loop()
    task = asyncio.create_task(run.execute())
    status = 0

    def interrupt() -> None:
        nonlocal status
        if not status:  # only once: a second signal must not interrupt cleanup
            status = INTERRUPTED
            task.cancel()

    with interruptions.calling(lambda: loop.call_soon_threadsafe(interrupt)):
        await task
    return status


def history(run: Run) -> Iterator[Event]:
    """The events in the run's journals, without the promises that restores have taken back."""
    began = time.monotonic() if run.scene is None else run.scene.began
    bucket = None if run.scene is None else run.scene.schedule.stage.bucket
    if bucket is None:
        return events(run.journals, began)
    losses = [(start - began, end - began) for start, end in bucket.losses]
    return after_restores(events(run.journals, began), losses)


def judge(run: Run, interruptions: Interruptions) -> Judgement:
    """Judge the history, even if it is incomplete. Raises InterruptedRun."""
    with interruptions.calling(_give_up):
        return check(history(run))


def _give_up() -> None:
    raise InterruptedRun


def keep_evidence(run: Run, directory: Path) -> None:
    """Save the logs, journals and history of a failed run next to the report."""
    directory.mkdir(exist_ok=True)
    with HistoryWriter(directory / "history.jsonl") as writer:
        for event in history(run):
            writer.append(event)
    for pattern in ("nodes/*.log", "clients/*.log", "clients/*.journal", "proxy.log"):
        for path in run.directory.glob(pattern):
            shutil.copy(path, directory / path.name)
