"""Converts a run to a `chaos.report.report.RunRecord`."""

import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import replace

from chaos.harness.picture import Scene, failovers
from chaos.harness.run import Run
from chaos.harness.verdict import OUTAGE, complaints, injected_kinds, omitted_kinds, percentiles, unproven
from chaos.harness.watcher import CONTROLLER
from chaos.judge.anomalies import Judgement
from chaos.launch import PACKAGES
from chaos.report.report import FaultSpan, Latency, Rates, ReportedElection, RunRecord, Unavailability
from kraft.version import __version__

SEVERAL = "several"


def run_record(run: Run, judgement: Judgement) -> RunRecord:
    """Build the record of a complete or interrupted run."""
    options = run.options
    scene = run.scene
    injected = ", ".join(injected_kinds(run))
    conditions = f"under {injected}" if injected else "without a fault"
    record = RunRecord(
        title=f"{options.controllers}+{options.brokers} nodes {conditions}",
        seed=options.seed,
        command=options.command,
        version=version(),
        started=run.started,
        duration=0.0,
        judgement=judgement,
        interrupted=run.failure,
        unproven=unproven(run, judgement),
        omitted_faults=tuple(omitted_kinds(run)),
        complaints=complaints(run),
    )
    if scene is None:
        return record
    nodes = scene.schedule.stage.nodes.plan.nodes
    names = {node.node_id: node.name for node in nodes}
    return replace(
        record,
        duration=max(0.0, run.ended - scene.began),
        nodes=tuple(names.values()),
        faults=tuple(_faults(scene, names)),
        rates=tuple(_rates(scene)),
        latencies=tuple(_latencies(scene)),
        unavailable=tuple(_outages(scene)),
        elections=tuple(_elections(scene)),
        figures={
            "failovers": f"{failovers(scene):,}",
            "clients replaced": f"{run.replaced:,}",
            "clients": ", ".join(options.libraries),
            **({"security": "TLS, SCRAM, ACLs"} if options.secure else {}),
        },
    )


def version() -> str:
    """The version, and the commit if this is a checkout."""
    number = __version__
    if not (PACKAGES / ".git").exists() or shutil.which("git") is None:
        return number
    asked = subprocess.run(
        ["git", "describe", "--always", "--dirty"],
        cwd=PACKAGES,
        capture_output=True,
        text=True,
        check=False,
    )
    return f"{number} ({asked.stdout.strip()})" if asked.returncode == 0 else number


def _faults(scene: Scene, names: dict[int, str]) -> Iterator[FaultSpan]:
    """Yield one span per fault, in its node's lane. Faults on several nodes share one lane."""
    for fault in scene.schedule.faults:
        end = None if fault.healed is None else fault.healed - scene.began
        target = names[fault.hit[0]] if len(fault.hit) == 1 else SEVERAL
        yield FaultSpan(fault.name, target, fault.began - scene.began, end, fault.target)


def _rates(scene: Scene) -> Iterator[Rates]:
    seconds = scene.observations.seconds
    if seconds:
        for number in range(min(seconds), max(seconds) + 1):
            second = seconds.get(number)
            if second is None:
                yield Rates(max(0.0, number - scene.began), 0, 0)
            else:
                yield Rates(max(0.0, number - scene.began), second.acknowledged, second.read)


def _latencies(scene: Scene) -> Iterator[Latency]:
    for number, second in sorted(scene.observations.seconds.items()):
        if second.latencies:
            half, most, longest = percentiles(second.latencies, 0.5, 0.99, 1.0)
            yield Latency(number - scene.began, 1000 * half, 1000 * most, 1000 * longest)


def _outages(scene: Scene) -> Iterator[Unavailability]:
    for partition, pause in scene.observations.waits.longer_than(OUTAGE):
        yield Unavailability(pause.start - scene.began, pause.end - scene.began, str(partition))


def _elections(scene: Scene) -> Iterator[ReportedElection]:
    for election in scene.watcher.elections:
        what = "controller" if election.what == CONTROLLER else "partition"
        yield ReportedElection(
            election.at - scene.began, what, f"{election.what}: {election.before} → {election.after}"
        )
