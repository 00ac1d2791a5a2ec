"""The human-readable summary of a run."""

import statistics
from collections.abc import Iterable, Iterator

from chaos.harness.picture import Scene, failovers
from chaos.harness.run import Run
from chaos.judge.anomalies import Judgement

OUTAGE = 1.0
"""Seconds without an acknowledgement that count as an outage of a partition."""


def percentiles(latencies: Iterable[tuple[float, int]], *shares: float) -> list[float]:
    """Latency in seconds at each quantile (0 to 1); zeros if there are no records."""
    ordered = sorted(latencies)
    total = sum(count for _, count in ordered)
    found = []
    passed = 0
    index = 0
    for share in shares:
        while index < len(ordered) and passed + ordered[index][1] < share * total:
            passed += ordered[index][1]
            index += 1
        found.append(ordered[index][0] if index < len(ordered) else 0.0)
    return found


def verdict_lines(run: Run, judgement: Judgement) -> Iterator[str]:
    """Yield the figures, the problems and the verdict."""
    scene = run.scene
    totals = judgement.totals
    if run.failure is not None and not totals.sent:
        yield _verdict(run, judgement)
        return
    figures: list[tuple[str, int]] = [
        ("sent", totals.sent),
        ("acknowledged", totals.acknowledged),
        ("read", totals.read),
        ("transactions", totals.transactions),
        ("offset commits", totals.offset_commits),
        *totals.of_queues().items(),
    ]
    if scene is not None:
        figures += [
            ("faults", len(scene.schedule.faults)),
            ("failovers", failovers(scene)),
            ("elections", len(scene.watcher.elections)),
        ]
    for name, count in figures:
        yield f"{name:<16}{count:>12,}"
    if scene is not None:
        yield from _by_library(run, scene)
        yield from _timing(scene)
    yield from judgement.lines()
    yield from complaints(run)
    yield f"faults injected: {', '.join(injected_kinds(run)) or 'none'}"
    if omitted := omitted_kinds(run):
        yield f"faults not injected: {', '.join(omitted)}. A longer --for reaches them."
    yield f"seed {run.options.seed}: {run.options.command}"
    yield _verdict(run, judgement)


def injected_kinds(run: Run) -> list[str]:
    """The kinds of fault that the run has injected, in the order of their first use."""
    faults = () if run.scene is None else run.scene.schedule.faults
    return list(dict.fromkeys(fault.name for fault in faults))


def omitted_kinds(run: Run) -> list[str]:
    """The kinds of fault that were asked for, and never injected."""
    injected = injected_kinds(run)
    return [kind for kind in run.options.nemeses if kind not in injected]


def _by_library(run: Run, scene: Scene) -> Iterator[str]:
    """Summarise by library. A client's name ends with its library and an optional number."""
    for library in run.options.libraries:
        counts = [client for name, client in scene.observations.clients.items() if library in name.split("-")]
        acknowledged = sum(client.acknowledged for client in counts)
        read = sum(client.read for client in counts)
        yield f"  {library:<14}{acknowledged:>12,} acknowledged {read:>12,} read"


def _timing(scene: Scene) -> Iterator[str]:
    latencies = [pair for second in scene.observations.seconds.values() for pair in second.latencies]
    if latencies:
        half, most, worst = percentiles(latencies, 0.5, 0.99, 1.0)
        yield f"acknowledged in {1000 * half:.0f} ms (p50), {1000 * most:.0f} ms (p99), {worst:.1f} s (max)"
    recoveries = [
        fault.recovered - fault.healed
        for fault in scene.schedule.faults
        if fault.recovered is not None and fault.healed is not None
    ]
    if recoveries:
        yield (
            f"all in sync again after {statistics.median(recoveries):.1f} s (p50), "
            f"{max(recoveries):.1f} s (max)"
        )
    outages = list(scene.observations.waits.longer_than(OUTAGE))
    yield f"a partition was unavailable for more than {OUTAGE:.0f} s: {len(outages)} times"


def held(run: Run, judgement: Judgement) -> bool:
    """Whether the run completed, was fully checked and had no problems."""
    return not has_failed(run, judgement) and unproven(run, judgement) is None


def has_failed(run: Run, judgement: Judgement) -> bool:
    """Whether the run has found a problem, or could not be completed."""
    return not judgement.held or bool(complaints(run)) or run.failure is not None


def complaints(run: Run) -> list[str]:
    """Problems found outside the history."""
    return [*run.differing, *run.needless_failovers, *run.starved, *_complaints_of_logs(run)]


def _complaints_of_logs(run: Run) -> list[str]:
    return [f"tracebacks in the logs of {', '.join(run.tracebacks)}"] if run.tracebacks else []


def unproven(run: Run, judgement: Judgement) -> str | None:
    """The reason why a completed run is inconclusive, with the remedy; None if the run is conclusive."""
    if run.scene is None or not run.scene.schedule.faults:
        return "no fault was injected. Raise --for."
    wanted = run.options.failovers
    reached = failovers(run.scene)
    if wanted is not None and reached < wanted:
        return f"only {reached} of {wanted} failovers in {run.options.duration:.0f} s. Raise --for."
    if not judgement.totals.acknowledged:
        return "no record was acknowledged. Raise --for or --every."
    if judgement.totals.not_read_back:
        return f"{judgement.totals.not_read_back} partitions were not read back. See the clients' logs."
    return None


def _verdict(run: Run, judgement: Judgement) -> str:
    if not judgement.held or run.differing:
        return "THE CLUSTER VIOLATED ITS GUARANTEES"
    if run.tracebacks:
        return "NODES HAD INTERNAL ERRORS: their logs have tracebacks"
    if run.needless_failovers:
        return "THE CLUSTER FAILED OVER ALTHOUGH NO NODE HAD FAILED"
    if run.starved:
        return "A CLIENT STARVED BECAUSE OF A FAULT THAT DID NOT CONCERN IT"
    if run.failure is not None:
        return f"not finished: {run.failure}"
    reason = unproven(run, judgement)
    if reason is not None:
        return f"inconclusive: {reason}"
    return "passed: nothing lost, nothing duplicated, nothing out of order"
