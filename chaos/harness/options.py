"""The options of `python -m chaos run`, fully validated before anything starts."""

import importlib.util
import math
import re
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from chaos.harness.clients.tasks import Library
from kafkawire.durations import DurationError, duration_seconds
from kraft.launch.local_cluster import MAX_NODES

_NEEDED = {Library.CONFLUENT: "confluent_kafka", Library.AIOKAFKA: "aiokafka", Library.KRAFT: "kraft.client"}


class Workload(StrEnum):
    """The client workloads."""

    PRODUCE = "produce"
    """Idempotent producers and concurrent consumers."""
    GROUP = "group"
    """Consumer groups that commit."""
    COPY = "copy"
    """Consume, produce and commit in transactions."""
    LARGE = "large"
    """Producers of occasional 70 MB records, and concurrent consumers."""
    QUEUE = "queue"
    """A share group whose workers accept, release, reject, overstay their locks and vanish."""


class StoreKind(StrEnum):
    """The stores that a run can back up to."""

    FILE = "file"
    SEAWEEDFS = "seaweedfs"


class OptionError(Exception):
    """An unusable command-line option; the message is one line."""


@dataclass(frozen=True, slots=True)
class HarnessOptions:
    """Options of a run.

    Times are seconds; `records` is the total of all producers; `command` repeats the run. With
    `failovers`, the faults end at that count, and `duration` is only their limit.
    """

    controllers: int
    brokers: int
    nemeses: tuple[str, ...]
    duration: float
    every: float
    seed: int
    records: int
    workloads: tuple[Workload, ...]
    libraries: tuple[Library, ...]
    out: Path
    keep: bool
    command: str
    secure: bool = False
    failovers: int | None = None
    store: StoreKind | None = None

    @property
    def replication_factor(self) -> int:
        return min(3, self.brokers)

    @property
    def min_insync_replicas(self) -> int:
        return min(2, self.brokers)


def parse_nodes(text: str) -> tuple[int, int]:
    """Parse `CONTROLLERS+BROKERS`. Raises OptionError."""
    match = re.fullmatch(r"(\d{1,4})\+(\d{1,4})", text.strip(), re.ASCII)
    if match is None:
        raise OptionError(f"--nodes {text}: is not CONTROLLERS+BROKERS. Write it like 3+3.")
    controllers = int(match[1])
    brokers = int(match[2])
    if not 1 <= controllers <= MAX_NODES or not 1 <= brokers <= MAX_NODES:
        raise OptionError(
            f"--nodes {text}: a cluster has 1 to {MAX_NODES} controllers and 1 to {MAX_NODES} brokers. "
            "Choose counts in that range."
        )
    return controllers, brokers


def parse_duration(text: str, option: str = "--for") -> float:
    """Parse `90`, `90s`, `10m` or `1h` into seconds. Raises OptionError."""
    try:
        seconds = duration_seconds(text)
    except DurationError:
        seconds = 0
    if not 0 < seconds < math.inf:
        raise OptionError(f"{option} {text}: is not a positive duration. Write it like 90s, 10m or 1h.")
    return seconds


def parse_seed(text: str | None, option: str = "--seed") -> int:
    """Parse the seed, or draw a random seed if none is given. Raises OptionError."""
    if text is None:
        return secrets.randbelow(2**32)
    if not re.fullmatch(r"\d{1,18}", text, re.ASCII):
        raise OptionError(f"{option} {text}: is not a whole number. Use 0 or a positive integer.")
    return int(text)


def parse_workloads(text: str) -> tuple[Workload, ...]:
    """Parse comma-separated workload names. Raises OptionError."""
    return tuple(Workload(name) for name in _names(text, "--workload", [*Workload]))


def parse_store(text: str | None) -> StoreKind | None:
    """Parse the name of a store. Raises OptionError."""
    if text not in {None, *StoreKind}:
        raise OptionError(f"--store {text}: is unknown. Choose from {', '.join(StoreKind)}.")
    if text == StoreKind.SEAWEEDFS and importlib.util.find_spec("obstore") is None:
        raise OptionError(f"--store {text}: needs the extra `bucket`. Install it with pip.")
    return None if text is None else StoreKind(text)


def parse_libraries(text: str | None) -> tuple[Library, ...]:
    """Parse comma-separated names of installed libraries. The default is all installed libraries."""
    installed = [library for library in Library if importlib.util.find_spec(_NEEDED[library]) is not None]
    if text is None:
        return tuple(installed)
    wanted = [Library(name) for name in _names(text, "--clients", [*Library])]
    for library in wanted:
        if library not in installed:
            package = _NEEDED[library].replace("_", "-")
            raise OptionError(
                f"--clients {text}: {library} needs the package {package}. Install it with pip."
            )
    return tuple(wanted)


def _names(text: str, option: str, known: Sequence[str]) -> list[str]:
    names = list(dict.fromkeys(name.strip() for name in text.split(",") if name.strip()))
    for name in names:
        if name not in known:
            raise OptionError(f"{option} {name}: is unknown. Choose from {', '.join(known)}.")
    if not names:
        raise OptionError(f"{option}: is empty. Choose from {', '.join(known)}.")
    return names


def parse_nemeses(text: str, known: Sequence[str]) -> tuple[str, ...]:
    """Parse comma-separated nemesis names. Raises OptionError."""
    return tuple(_names(text, "--nemesis", known))
