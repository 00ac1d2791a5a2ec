"""Draws the partition, the damage and the restarts of one history."""

from dataclasses import dataclass

from chaos.cluster.plan import Plan
from chaos.damage.everywhere.harms import FOREIGN, HARMS
from chaos.simulation.scenario import override

EVERYWHERE = "everywhere"
"""The `operation` of a scenario for these histories."""
STATES = ("running", "stopped", "killed", "power-lost")
RUNNING, STOPPED, KILLED, POWER_LOST = STATES
SEGMENTS = "segments"
ENTRIES = "entries"
OTHER_FILES = "others"


@dataclass(frozen=True, slots=True)
class Conditions:
    """A scenario's `shape` fixes some of these fields."""

    replicas: int
    min_isr: int
    batches: int
    """The number of batches before the damage, without the tail."""
    segment_batches: int
    tail: int
    """The batches that follow the last periodic round. Only a clean stop syncs them."""
    lagging: int
    """The replicas that have stopped earlier. A former leader among them may have an uncommitted batch."""
    compacts: bool
    expires: bool
    """Whether retention deletes the old segments, one after the other, throughout the history."""
    deletes_records: bool
    states: tuple[str, ...]
    """The states from which each broker draws the one in which the damage meets it."""
    harms: tuple[str, ...]
    targets: tuple[str, ...]
    """The kinds of files from which each harm draws its file."""
    most_harms: int
    """On one replica."""
    spares_cache: bool
    """Whether harms that keep a synced file's size change only the medium."""
    is_busy: bool
    """Whether clients read, write and retry while the replicas recover."""
    is_interrupted: bool
    """Whether a broker stops once more while the replicas recover."""
    harms_groups: bool
    """Whether each stopped replica also loses a set of its side files, or gets their older copies."""


def draw_conditions(plan: Plan) -> Conditions:
    """The conditions of the plan's seed and scenario."""
    rng = plan.chance("everywhere")
    replicas = rng.choice((1, 2, 2, 3, 3, 3))
    compacts = rng.random() < 0.25
    harms = tuple(harm for harm in HARMS if rng.random() < (0.25 if harm == FOREIGN else 0.5))
    drawn = Conditions(
        replicas=replicas,
        min_isr=rng.choice((1, 2)),
        batches=rng.choice((8, 16, 24)),
        segment_batches=rng.choice((4, 8) if compacts else (4, 8, 1000)),
        tail=rng.choice((0, 0, 3, 8)),
        lagging=rng.choice((0, 0, 1, 2)),
        compacts=compacts,
        expires=not compacts and rng.random() < 0.2,
        deletes_records=not compacts and rng.random() < 0.2,
        states=rng.choice((*((state,) for state in STATES), STATES, STATES)),
        harms=harms or (rng.choice(HARMS),),
        targets=rng.choice(((SEGMENTS,), (SEGMENTS, ENTRIES), (SEGMENTS, SEGMENTS, ENTRIES, OTHER_FILES))),
        most_harms=rng.choice((1, 1, 2, 4)),
        spares_cache=rng.random() < 0.15,
        is_busy=rng.random() < 0.6,
        is_interrupted=rng.random() < 0.25,
        harms_groups=FOREIGN not in harms and rng.random() < 0.4,  # only entries show a foreign page
    )
    return override(drawn, plan.scenario.shape)
