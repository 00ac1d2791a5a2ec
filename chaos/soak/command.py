"""A soak from its options to the exit status: the run, the verdict and the saved files."""

import asyncio
import shutil
import tempfile
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final

from rich.console import Console

from chaos.harness.interruptions import Interruptions
from chaos.harness.options import OptionError
from chaos.harness.stage import NodeEndedError
from chaos.harness.trial import FAILED, HELD, INTERRUPTED
from chaos.soak import summary
from chaos.soak.churn import ChurnError
from chaos.soak.growth import TOLERANCE, compare
from chaos.soak.options import SoakOptions
from chaos.soak.processes import PROC
from chaos.soak.run import Soak
from kafkawire.errors import KafkaError
from kraft.client.connections import CONNECTION_FAILURES
from kraft.launch.children import StartError
from kraft.process.printable import printable
from kraft.system.huge_pages import refuse_huge_pages

RESULTS: Final = "soak.json"
_HELD_LINE: Final = f"passed: no memory grew by more than {TOLERANCE:.0%}, and nothing else beyond its noise"
_BY_SIGNAL: Final = "interrupted"


def run_soak(options: SoakOptions, console: Console) -> int:
    """Return the exit status: HELD only if all rounds ran and nothing grew. Raises OptionError or OSError."""
    if not (PROC / "self/status").exists():
        raise OptionError(f"--soak: reads the processes' memory from {PROC}. Run the soak on Linux.")
    options.out.mkdir(parents=True, exist_ok=True)
    if options.keep and (options.out / "data").exists():
        raise OptionError(f"--keep: {options.out / 'data'} exists already")
    directory = options.out / "data" if options.keep else Path(tempfile.mkdtemp(prefix="kraft-soak-"))
    refuse_huge_pages()  # the kernel would add memory in steps of 2 MiB, at times of its own
    with Interruptions() as interruptions:
        try:
            directory.mkdir(exist_ok=True)
            status = _run_and_judge(options, directory.absolute(), console, interruptions)
            if status == FAILED and not options.keep:
                _keep_logs(directory, options.out / "evidence")
            return status
        finally:
            if not options.keep:
                shutil.rmtree(directory, ignore_errors=True)


def _run_and_judge(
    options: SoakOptions, directory: Path, console: Console, interruptions: Interruptions
) -> int:
    rounds = f"{options.rounds} rounds of {options.round_seconds:.0f} s"
    nodes = f"{options.controllers}+{options.brokers} nodes"
    _say(console, [f"soak with seed {options.seed}: {nodes}, {rounds}, expiry after {options.expiry:.0f} s"])
    soak = Soak(options, directory, partial(_report_round, console))
    early_end = asyncio.run(_execute(soak, interruptions))
    if soak.rounds:
        _say(console, ["", *summary.count_lines(soak), ""])
    if early_end is None:
        comparisons = compare(soak.rounds)
        _say(console, [*summary.comparison_lines(comparisons), ""])
        _say(console, summary.warm_up_warnings(comparisons, options.duration))
        reasons = summary.soak_problems(soak)
    else:
        reasons = [f"growth was not judged after {len(soak.rounds)} of {options.rounds} rounds: {early_end}"]
    (options.out / RESULTS).write_bytes(summary.as_json(soak, reasons))
    _say(console, [f"FAILED: {reason}" for reason in reasons] or [_HELD_LINE])
    _say(console, [f"results: {options.out / RESULTS}"])
    if early_end == _BY_SIGNAL:
        return INTERRUPTED
    return FAILED if reasons else HELD


async def _execute(soak: Soak, interruptions: Interruptions) -> str | None:
    """Run the soak. Returns the reason if it has ended early."""
    loop = asyncio.get_running_loop()
    task = asyncio.create_task(soak.execute())

    def interrupt() -> None:
        if not task.cancelling():  # a second signal must not interrupt the cleanup
            task.cancel()

    with interruptions.calling(lambda: loop.call_soon_threadsafe(interrupt)):
        await asyncio.wait([task])
    try:
        task.result()
    except asyncio.CancelledError:
        return _BY_SIGNAL
    except (StartError, NodeEndedError, ChurnError, KafkaError, *CONNECTION_FAILURES) as failure:
        return str(failure) or type(failure).__name__
    return None


def _report_round(console: Console, soak: Soak) -> None:
    _say(console, [summary.progress_line(soak)])
    (soak.options.out / RESULTS).write_bytes(summary.as_json(soak, ["the soak has not ended"]))


def _say(console: Console, lines: Iterable[str]) -> None:
    for line in lines:
        console.print(printable(line), highlight=False, markup=False, soft_wrap=True)


def _keep_logs(directory: Path, evidence: Path) -> None:
    evidence.mkdir(exist_ok=True)
    for path in directory.glob("*.log"):
        shutil.copy(path, evidence / path.name)
