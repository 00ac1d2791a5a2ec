"""The lines that a soak prints, and its results as JSON."""

from collections.abc import Iterator, Sequence

import msgspec

from chaos.soak.growth import TOLERANCE, Comparison, Measure, compare, problems
from chaos.soak.processes import PARSER
from chaos.soak.run import Soak

_MIB = 1 << 20
_IN_BYTES = (Measure.MEMORY, Measure.STORED, Measure.JOURNAL)
_WARM_UP = 480.0
"""Seconds that a node is given for its first searches for reference cycles, which add some MiB."""


def is_complete(soak: Soak) -> bool:
    """Whether all rounds have run. Only a complete soak is judged."""
    return len(soak.rounds) == soak.options.rounds


def soak_problems(soak: Soak) -> list[str]:
    """The reasons why a complete soak fails."""
    found = list(problems(soak.rounds, soak.kinds))
    for name, pids in soak.pids.items():
        if len(pids) > 1 and not name.endswith(PARSER):  # an idle parser ends
            found.append(f"{name}: was restarted, so its growth is unknown")
    if not any(name.endswith("console") for name in soak.pids):
        found.append("the console's process was not found, so its growth is unknown")
    if not soak.replacements:
        found.append("no replica was replaced")
    if not soak.snapshots:
        found.append("the metadata log was never trimmed")
    return found


def progress_line(soak: Soak) -> str:
    """The counts so far, and each process's memory in the latest round."""
    memory = ", ".join(
        f"{name} {figures[Measure.MEMORY] / _MIB:.1f}"
        for name, figures in soak.rounds[-1].figures.items()
        if Measure.MEMORY in figures
    )
    things = f"{soak.tally.succeeded.total():,} things, {soak.tally.failed.total():,} failed"
    return f"round {len(soak.rounds)} of {soak.options.rounds}: {things}; MiB: {memory}"


def count_lines(soak: Soak) -> Iterator[str]:
    """The table of the things, and the latest failure of each kind."""
    tally = soak.tally
    yield f"{'short-lived things':<28}{'succeeded':>10}{'failed':>8}"
    for kind in soak.kinds:
        yield f"{kind:<28}{tally.succeeded[kind]:>10,}{tally.failed[kind]:>8,}"
    yield f"{'all':<28}{tally.succeeded.total():>10,}{tally.failed.total():>8,}"
    yield ""
    yield f"{'replaced replicas':<28}{soak.replacements:>10,}{len(soak.rounds) - soak.replacements:>8,}"
    yield f"{'metadata snapshots':<28}{soak.snapshots:>10,}"
    for kind, failure in tally.last_failures.items():
        yield f"last failure of {kind}: {failure}"
    if not soak.options.lets_groups_expire:
        yield "Groups were deleted: only a soak of an hour or more has the time to let them expire."


def comparison_lines(comparisons: Sequence[Comparison]) -> Iterator[str]:
    """The table of the quarters, by measure."""
    yield f"{'measure':<14}{'process':<24}{'second quarter':>15}{'last quarter':>15}{'change':>9}"
    for measure in Measure:
        for row in comparisons:
            if row.measure is measure:
                figures = (
                    f"{_shown(row.second, measure):>15}{_shown(row.last, measure):>15}{row.change:>+9.1%}"
                )
                if row.has_grown:
                    note = "  GREW"
                elif row.change > TOLERANCE:
                    note = "  within its noise"
                else:
                    note = ""
                yield f"{measure:<14}{row.process:<24}{figures}{note}"


def warm_up_warnings(comparisons: Sequence[Comparison], duration: float) -> Iterator[str]:
    """A warning if memory has grown in a soak whose first quarter is too short as a warm-up."""
    has_memory_grown = any(row.measure is Measure.MEMORY and row.has_grown for row in comparisons)
    if has_memory_grown and duration / 4 < _WARM_UP:
        yield (
            "warning: a healthy node also gains several MiB in its first minutes, and this soak is too short "
            "to tell that from a leak. Confirm the growth with --for 1h."
        )


def _shown(value: float, measure: Measure) -> str:
    return f"{value / _MIB:.1f} MiB" if measure in _IN_BYTES else f"{value:.0f}"


def as_json(soak: Soak, reasons: Sequence[str]) -> bytes:
    """All results. `reasons` say why the soak has failed. Sizes are bytes."""
    results = {
        "seed": soak.options.seed,
        "seconds": soak.options.duration,
        "held": is_complete(soak) and not reasons,
        "problems": reasons,
        "things": soak.tally,
        "replaced_replicas": soak.replacements,
        "metadata_snapshots": soak.snapshots,
        "comparisons": compare(soak.rounds) if is_complete(soak) else [],
        "rounds": soak.rounds,
    }
    return msgspec.json.format(msgspec.json.encode(results)) + b"\n"
