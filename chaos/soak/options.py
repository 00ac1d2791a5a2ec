"""The options of `kraft chaos run --soak`, and the timetable that follows from the duration."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from chaos.harness.options import OptionError, parse_duration, parse_nodes, parse_seed
from chaos.soak.churn_kafka import OFFSETS_RETENTION

SHORTEST: Final = 60.0
"""Seconds of the shortest soak. Each round needs some seconds for its churn and for the expiry."""
_MANY_ROUNDS_FROM: Final = 600.0
_SHORTEST_EXPIRY: Final = 2.0
_SHORTEST_RETENTION: Final = 120.0


@dataclass(frozen=True, slots=True)
class SoakOptions:
    """A soak of equal rounds. Times are seconds."""

    controllers: int
    brokers: int
    duration: float
    seed: int
    out: Path
    keep: bool = False

    @property
    def rounds(self) -> int:
        """A multiple of four, so that each quarter has whole rounds."""
        return 12 if self.duration >= _MANY_ROUNDS_FROM else 8

    @property
    def round_seconds(self) -> float:
        return self.duration / self.rounds

    @property
    def expiry(self) -> float:
        """The life of idle producer ids, transactional ids and tombstones."""
        return min(max(self.round_seconds / 5, _SHORTEST_EXPIRY), OFFSETS_RETENTION)

    @property
    def rest(self) -> float:
        """The pause after each churn: the expiry, and time for the nodes' periodic checks."""
        return 1.1 * self.expiry + 1.0

    @property
    def retention(self) -> float:
        """The life of records. Records outlive their producers, so a new replica copies expired producers."""
        return max(self.round_seconds, _SHORTEST_RETENTION)

    @property
    def lets_groups_expire(self) -> bool:
        return self.expiry >= OFFSETS_RETENTION


def parse_soak_options(
    nodes: str, duration: str | None, seed: str | None, out: Path | None, *, keep: bool
) -> SoakOptions:
    """Parse and validate the options. Raises OptionError."""
    controllers, brokers = parse_nodes(nodes)
    if brokers < 2:
        raise OptionError(f"--nodes {nodes}: a soak replaces replicas, and needs two brokers. Try 1+2.")
    seconds = parse_duration("1h" if duration is None else duration)
    if seconds < SHORTEST:
        raise OptionError(f"--for {duration}: is too short to judge growth. Give a soak at least 1m.")
    number = parse_seed(seed)
    return SoakOptions(controllers, brokers, seconds, number, out or Path(f"chaos-{number}"), keep)
