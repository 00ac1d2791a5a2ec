"""Displays a run in progress: a live view on a terminal, plain lines elsewhere."""

from bisect import bisect_right
from collections import Counter
from dataclasses import dataclass

from rich.console import Group, RenderableType
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from chaos.harness.clients.observations import Observations
from chaos.harness.schedule import InjectedFault, Schedule
from chaos.harness.watcher import CONTROLLER, RunWatcher

LAST_FAULTS = 5
LAST_ELECTIONS = 3

NOTICED_WITHIN = 2.0
"""Seconds after a recovery during which earlier events may still be detected.

Brokers may have been waiting for an unresponsive controller.
"""


@dataclass(slots=True)
class Scene:
    """The observable state of a run. Times are seconds of the monotonic clock."""

    began: float
    records: int
    observations: Observations
    watcher: RunWatcher
    schedule: Schedule
    phase: str = "starting"


def failovers(scene: Scene) -> int:
    """Number of faults that caused a leader or controller failover. No election counts for two faults."""
    faults = scene.schedule.faults
    beginnings = [fault.began for fault in faults]
    causes = set()
    for election in scene.watcher.elections:
        if (index := bisect_right(beginnings, election.at) - 1) >= 0:
            recovered = faults[index].recovered
            if recovered is None or election.at <= recovered + NOTICED_WITHIN:
                causes.add(index)
    return len(causes)


def rate(observations: Observations, now: float) -> tuple[int, int]:
    """Records acknowledged and read in the last whole second."""
    second = observations.seconds.get(int(now) - 1)
    return (0, 0) if second is None else (second.acknowledged, second.read)


def describe(fault: InjectedFault, began: float) -> str:
    """Describe a fault in one line."""
    text = f"{fault.began - began:7.1f} s  {fault.name}: {fault.target or '…'}"
    if fault.healed is not None:
        text += f", healed after {fault.healed - fault.began:.1f} s"
    if fault.recovered is not None and fault.healed is not None:
        text += f", in sync after {fault.recovered - fault.healed:.1f} s more"
    return text


def status_line(scene: Scene, now: float) -> str:
    """A status line for non-terminal output."""
    observations = scene.observations
    acknowledged, read = rate(observations, now)
    return (
        f"{now - scene.began:7.1f} s  {scene.phase}  acknowledged {observations.acknowledged:,} of "
        f"{scene.records:,} ({acknowledged:,}/s)  read {observations.read:,} ({read:,}/s)  "
        f"faults {len(scene.schedule.faults)}  elections {len(scene.watcher.elections)}"
    )


def picture(scene: Scene, now: float) -> RenderableType:
    """Render the live view."""
    observations = scene.observations
    acknowledged, read = rate(observations, now)
    broken = scene.schedule.present
    head = Text.assemble((f"{scene.phase}  ", "bold"), f"{now - scene.began:.0f} s   ", _broken(broken))
    bar = Table.grid()
    bar.add_row(
        ProgressBar(
            total=max(1, scene.records), completed=min(observations.acknowledged, scene.records), width=60
        )
    )
    flow = Text(
        f"acknowledged {observations.acknowledged:,} of {scene.records:,} at {acknowledged:,}/s   "
        f"read {observations.read:,} at {read:,}/s   waiting {observations.waits.quiet_for(now):.1f} s"
    )
    return Group(head, bar, flow, _leaders(scene.watcher), _clients(observations), *_events(scene))


def _broken(present: str) -> Text:
    return Text(present, style="bold red") if present else Text("nothing is broken", style="green")


def _leaders(watcher: RunWatcher) -> Text:
    leads = Counter(partition.leader for partition in watcher.partitions.values())
    behind = sum(len(partition.isr) < len(partition.replicas) for partition in watcher.partitions.values())
    headless = leads.pop(-1, 0)
    shares = "  ".join(f"{node_id}: {count}" for node_id, count in sorted(leads.items()))
    return Text.assemble(
        f"controller {watcher.controller}   leaders {shares}   ",
        (f"not in sync {behind}", "yellow" if behind else "default"),
        (f"   without leader {headless}" if headless else "", "bold red"),
    )


def _clients(observations: Observations) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0), pad_edge=False, header_style="dim")
    for column in ("client", "sent", "acknowledged", "unknown", "read", "transactions", "last note"):
        table.add_column(
            column, justify="left" if column in ("client", "last note") else "right", no_wrap=True
        )
    for name, counts in sorted(observations.clients.items()):
        numbers = (
            counts.sent,
            counts.acknowledged,
            counts.unknown,
            counts.read,
            counts.committed + counts.aborted,
        )
        table.add_row(name, *(f"{number:,}" if number else "" for number in numbers), counts.last_note[:50])
    return table


def _events(scene: Scene) -> list[Text]:
    faults = [Text(describe(fault, scene.began)) for fault in scene.schedule.faults[-LAST_FAULTS:]]
    elections = [
        Text(
            f"{election.at - scene.began:7.1f} s  {_election(election.what)} "
            f"{election.before} → {election.after}",
            style="dim",
        )
        for election in scene.watcher.elections[-LAST_ELECTIONS:]
    ]
    return faults + elections


def _election(what: str) -> str:
    return "controller" if what == CONTROLLER else f"leader of {what}"
