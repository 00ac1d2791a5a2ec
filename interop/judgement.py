"""Compares outcomes with Apache Kafka's and with the known differences."""

import tomllib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from interop.clients import FOLDER
from interop.steps import EXPECTED, FAILED, MISSING, UNSUPPORTED

KNOWN_FILE = FOLDER / "known_differences.toml"

Outcomes = Mapping[str, str]
"""A client's outcomes by step."""


@dataclass(frozen=True, slots=True)
class Known:
    """An accepted difference and its reason. `client` is a name or `*`."""

    client: str
    step: str
    ours: str
    kafka: str
    reason: str

    def covers(self, client: str, step: str, ours: str, kafka: str) -> bool:
        """Whether this entry matches the difference."""
        return self.client in ("*", client) and (self.step, self.ours, self.kafka) == (step, ours, kafka)


@dataclass(frozen=True, slots=True)
class Difference:
    """A step whose outcome differs from Apache Kafka's. `reason` is empty if unexplained."""

    client: str
    step: str
    ours: str
    kafka: str
    reason: str


def known_differences(path: Path = KNOWN_FILE) -> list[Known]:
    """Load the known differences. Raises TypeError for an entry with wrong keys."""
    content = tomllib.loads(path.read_text(encoding="utf-8"))
    return [Known(**each) for each in content.get("difference", [])]


def expected(step: str, kafka: Outcomes | None) -> str:
    """A step's expected outcome: the recording on Apache Kafka if available, else the table's value."""
    return EXPECTED[step] if kafka is None else kafka.get(step, EXPECTED[step])


def differences(
    client: str, ours: Outcomes, kafka: Outcomes | None, known: Iterable[Known]
) -> Iterator[Difference]:
    """Every step with an unexpected outcome, with its known reason if any.

    An unsupported step counts only if the library can run it against Apache Kafka. A step that fails on both
    brokers also counts, because it contradicts the script.
    """
    listed = list(known)
    for step in EXPECTED:
        outcome = ours.get(step, MISSING)
        wanted = expected(step, kafka)
        if outcome == UNSUPPORTED and (kafka is None or wanted == UNSUPPORTED):
            continue
        if outcome == wanted and outcome not in (FAILED, MISSING):
            continue
        reasons = [each.reason for each in listed if each.covers(client, step, outcome, wanted)]
        yield Difference(client, step, outcome, wanted, reasons[0] if reasons else "")
