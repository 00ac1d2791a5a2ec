"""Stores Apache Kafka's answers, and compares other answers with them."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from interop.security.matrix.principals import PRINCIPALS

Answers = Mapping[str, Mapping[str, str]]
"""Answers by probe title, then by principal."""

RECORDING = Path(__file__).parents[2] / "recordings" / "apache-kafka-permissions.json"

_REST = "the rest"


def write(title: str, answers: Answers) -> None:
    """Store each distinct answer of a probe once, with the principals that got it."""
    probes = {}
    for probe, column in answers.items():
        groups: dict[str, list[str]] = {}
        for principal, answer in column.items():
            groups.setdefault(answer, []).append(principal)
        largest = max(groups.values(), key=len)
        probes[probe] = {_REST if who is largest else " ".join(who): answer for answer, who in groups.items()}
    RECORDING.write_text(json.dumps({"server": title, "answers": probes}, indent=1) + "\n", encoding="utf-8")


def read() -> tuple[str, Answers]:
    """The recorded server's title, and its answers."""
    stored = json.loads(RECORDING.read_text(encoding="utf-8"))
    answers = {}
    for probe, groups in stored["answers"].items():
        named = {principal: answer for who, answer in groups.items() for principal in who.split()}
        answers[probe] = {each.name: named.get(each.name, groups[_REST]) for each in PRINCIPALS}
    return stored["server"], answers


@dataclass(frozen=True, slots=True)
class Difference:
    """Two answers to a probe, and the principals that got this pair."""

    probe: str
    ours: str
    kafka: str
    principals: tuple[str, ...]

    def __str__(self) -> str:
        who = ", ".join(self.principals[:3]) + (
            f" and {more} more" if (more := len(self.principals[3:])) else ""
        )
        return f"{self.probe}, as {who}\n  ours:  {self.ours}\n  Kafka: {self.kafka}"


def differences(ours: Answers, kafka: Answers) -> list[Difference]:
    """All differences. A probe without a recording differs too."""
    pairs: dict[tuple[str, str, str], list[str]] = {}
    for probe, column in ours.items():
        for principal, answer in column.items():
            if answer != (wanted := kafka.get(probe, {}).get(principal, "not recorded")):
                pairs.setdefault((probe, answer, wanted), []).append(principal)
    return [Difference(*pair, tuple(who)) for pair, who in pairs.items()]
