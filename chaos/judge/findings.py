"""Anomaly kinds and the judgement of a history."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

EXAMPLES = 5
"""Number of examples kept per anomaly kind. All anomalies are counted."""


class Anomaly(Enum):
    """Violations that no fault may cause. Names follow Jepsen's Kafka workload where possible."""

    LOST_WRITE = "lost write"
    """Acknowledged but missing when a consumer passed its offset; or read once but missing at the end."""
    UNSEEN = "unseen"
    """Acknowledged but never read; the offset is unknown or beyond the final log end."""
    INCONSISTENT_OFFSET = "inconsistent offset"
    """One offset, two records."""
    DUPLICATE = "duplicate"
    """One record, two offsets."""
    ALTERED = "altered"
    """A value that was never sent, or was sent to another partition."""
    ABORTED_READ = "aborted read"
    """G1a: a read_committed read of an aborted record, or any read of a rejected record."""
    UNCOMMITTED_READ = "uncommitted read"
    """A read_committed read before the producer, possibly the same client, requested the commit."""
    INTERNAL_POLL_SKIP = "internal poll skip"
    """An existing record is skipped within one poll."""
    EXTERNAL_POLL_SKIP = "external poll skip"
    """An existing record is skipped between two polls of one assignment."""
    INTERNAL_NONMONOTONIC_POLL = "internal non-monotonic poll"
    """Within one poll offsets go back."""
    EXTERNAL_NONMONOTONIC_POLL = "external non-monotonic poll"
    """Between two polls of one assignment offsets go back."""
    INTERNAL_NONMONOTONIC_SEND = "internal non-monotonic send"
    """Within one transaction a later record of a client has a lower offset in the same partition."""
    EXTERNAL_NONMONOTONIC_SEND = "external non-monotonic send"
    """A later acknowledged record of a client has a lower offset in the same partition."""
    READ_CYCLE = "read cycle"
    """G1c: transactions that read from each other in a cycle."""
    LOST_COMMIT = "lost commit"
    """An offset fetch returned an old offset although a later commit was acknowledged before the fetch."""
    COPIED_TWICE = "copied twice"
    """Two committed copies of one record in one topic."""
    NOT_COPIED = "not copied"
    """A transaction committed an offset past a record, and no transaction of that group copied it."""
    ABANDONED_TASK = "abandoned task"
    """A record of a drained queue was neither accepted nor rejected, and has no dead letter."""
    LOST_DEAD_LETTER = "lost dead letter"
    """A rejected record of a drained queue has no dead letter."""
    NEEDLESS_DEAD_LETTER = "needless dead letter"
    """A dead letter of a record that was not rejected, and had deliveries left."""
    HELD_TWICE = "held twice"
    """Two locks of one record were valid at the same time."""
    RAN_TWICE = "ran twice"
    """A task began twice, although all changes of leaders and workers were graceful."""
    RETURNED_TASK = "returned task"
    """A fetch got a record whose acceptance or rejection was confirmed before the fetch."""
    WRONG_DELIVERY_COUNT = "wrong delivery count"
    """A delivery count exceeds the limit, or omits a delivery whose release was confirmed."""
    START_WENT_BACK = "start offset went back"
    """A fetch got a record below a start offset that was reported before the fetch."""


OF_QUEUES = (
    Anomaly.ABANDONED_TASK,
    Anomaly.LOST_DEAD_LETTER,
    Anomaly.NEEDLESS_DEAD_LETTER,
    Anomaly.HELD_TWICE,
    Anomaly.RAN_TWICE,
    Anomaly.RETURNED_TASK,
    Anomaly.WRONG_DELIVERY_COUNT,
    Anomaly.START_WENT_BACK,
)

OF_TRANSACTIONS = (
    Anomaly.UNCOMMITTED_READ,
    Anomaly.INTERNAL_NONMONOTONIC_SEND,
    Anomaly.READ_CYCLE,
    Anomaly.COPIED_TWICE,
    Anomaly.NOT_COPIED,
)

REORDERED = (
    Anomaly.INTERNAL_NONMONOTONIC_SEND,
    Anomaly.EXTERNAL_NONMONOTONIC_SEND,
    Anomaly.INTERNAL_NONMONOTONIC_POLL,
    Anomaly.EXTERNAL_NONMONOTONIC_POLL,
)


@dataclass(frozen=True, slots=True)
class Totals:
    """The size of a history. A record read by several consumers counts once in `read`."""

    sent: int = 0
    acknowledged: int = 0
    refused: int = 0
    read: int = 0
    polled: int = 0
    unjudged: int = 0
    """Acknowledged records left unread because there was no final read-back."""
    not_read_back: int = 0
    """Partitions that no final consumer has read."""
    transactions: int = 0
    committed: int = 0
    aborted: int = 0
    offset_commits: int = 0
    deliveries: int = 0
    """Records that members of share groups have acquired, with redeliveries."""
    dead_letters: int = 0

    def could_show(self, kind: Anomaly) -> bool:
        """Whether the history has the events that the check for this anomaly looks at."""
        if kind in OF_QUEUES:
            return self.deliveries > 0
        if kind in OF_TRANSACTIONS:
            return self.transactions > 0
        if kind is Anomaly.LOST_COMMIT:
            return self.offset_commits > 0
        if kind is Anomaly.ABORTED_READ:
            return self.aborted + self.refused > 0
        return self.read > 0

    def of_queues(self) -> dict[str, int]:
        """The figures of share groups by name; empty in a history without deliveries."""
        return {"deliveries": self.deliveries, "dead letters": self.dead_letters} if self.deliveries else {}


@dataclass(frozen=True, slots=True)
class Judgement:
    """The judgement of a history: a count and the first few examples of each anomaly."""

    counts: Mapping[Anomaly, int]
    totals: Totals
    examples: Mapping[Anomaly, tuple[str, ...]]

    @property
    def held(self) -> bool:
        """Whether no anomaly was found."""
        return not any(self.counts.values())

    @property
    def lost(self) -> int:
        """Number of acknowledged records that are missing."""
        return self.count(Anomaly.LOST_WRITE, Anomaly.UNSEEN)

    @property
    def duplicated(self) -> int:
        """Number of duplicated records."""
        return self.count(Anomaly.DUPLICATE, Anomaly.COPIED_TWICE)

    @property
    def reordered(self) -> int:
        """Number of records that are out of send order or offset order."""
        return self.count(*REORDERED)

    def count(self, *kinds: Anomaly) -> int:
        """Total number of anomalies of these kinds."""
        return sum(self.counts.get(kind, 0) for kind in kinds)

    def lines(self) -> list[str]:
        """Format the anomalies with their examples, most frequent first; empty if there are none."""
        lines = []
        for kind, count in sorted(self.counts.items(), key=lambda item: -item[1]):
            lines.append(f"{kind.value}: {count:,}")
            lines += [f"  {example}" for example in self.examples.get(kind, ())]
        return lines


@dataclass(slots=True)
class Findings:
    """Collects anomalies."""

    counts: Counter[Anomaly] = field(default_factory=Counter)
    examples: dict[Anomaly, list[str]] = field(default_factory=dict)

    def note(self, kind: Anomaly, text: str, *details: object) -> None:
        """Count an anomaly. `text` is formatted with `details` only for the first few."""
        self.counts[kind] += 1
        examples = self.examples.setdefault(kind, [])
        if len(examples) < EXAMPLES:
            examples.append(text.format(*details))

    def copy(self) -> Findings:
        """An independent copy."""
        return Findings(
            Counter(self.counts), {kind: list(examples) for kind, examples in self.examples.items()}
        )

    def judgement(self, totals: Totals) -> Judgement:
        """A snapshot of the findings so far."""
        examples = {kind: tuple(texts) for kind, texts in self.examples.items()}
        return Judgement(dict(self.counts), totals, examples)
