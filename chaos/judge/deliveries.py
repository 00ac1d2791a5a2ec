"""The life of one record in one share group, as far as the members can know it.

Three facts limit that knowledge:

- A lock also ends with its share session or its leader epoch, and the member learns of that only later.
- An acknowledgement without a response, or with a passing error, may or may not be stored.
- A broker confirms any acknowledgement below the start offset, also from a member without the lock.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import combinations
from math import inf

from chaos.judge.findings import Anomaly
from chaos.judge.history import Outcome, QueueDeclared, TaskBegan, Verdict

_FINISHING = (Verdict.ACCEPT, Verdict.REJECT)


@dataclass(slots=True, eq=False)
class JudgedSession:
    """A share session. Until `intact_until`, nothing but time and acknowledgements has ended its locks."""

    client: str
    intact_until: float = -inf


@dataclass(slots=True, eq=False)
class JudgedDelivery:
    """One acquisition. The broker took the lock between `began` and `at`."""

    session: JudgedSession
    broker: int
    count: int
    began: float
    at: float


@dataclass(slots=True, eq=False)
class Attempt:
    """One acknowledgement. `delivery` is the session's latest delivery at the time of the response."""

    session: JudgedSession
    verdict: Verdict
    began: float
    at: float = inf
    outcome: Outcome = Outcome.UNKNOWN
    delivery: JudgedDelivery | None = None


@dataclass(slots=True)
class JudgedTask:
    """One record's deliveries, acknowledgements, delivery counts in dead letters, and runs."""

    deliveries: list[JudgedDelivery] = field(default_factory=list)
    attempts: list[Attempt] = field(default_factory=list)
    dead_letters: list[int] = field(default_factory=list)
    runs: list[TaskBegan] = field(default_factory=list)

    def answered(self, session: JudgedSession, at: float, outcome: Outcome) -> None:
        """Note the response to a session's oldest open attempt. Raises ValueError if there is no attempt."""
        attempt = next(
            (pending for pending in self.attempts if pending.session is session and pending.at == inf), None
        )
        if attempt is None:
            raise ValueError(f"{session.client} got a response to an acknowledgement that was not sent")
        attempt.at = at
        attempt.outcome = outcome
        attempt.delivery = next(
            (delivery for delivery in reversed(self.deliveries) if delivery.session is session), None
        )

    def anomalies(self, queue: QueueDeclared, *, is_drained: bool) -> Iterator[tuple[Anomaly, str]]:
        """The anomalies of the deliveries and dead letters. A drained queue has no unread dead letter."""
        confirmed = [attempt for attempt in self.attempts if attempt.outcome is Outcome.ACKNOWLEDGED]
        for delivery in self.deliveries:
            earlier = [attempt for attempt in confirmed if attempt.at < delivery.began]
            yield from _after(earlier, delivery, queue.attempts)
        if len(self.runs) > 1:
            runs = (f"on {run.client} at {run.at:.3f} s" for run in self.runs)
            yield Anomaly.RAN_TWICE, f"began {' and '.join(runs)}"
        if len(self.deliveries) > 1:
            may_be_exhausted = not is_drained or any(count >= queue.attempts for count in self.dead_letters)
            owned = (
                [] if may_be_exhausted else [attempt for attempt in confirmed if self._is_first_end(attempt)]
            )
            yield from self._overlaps(owned, queue.lock)
        if self.dead_letters and min(self.dead_letters) < queue.attempts and not self._may_be(Verdict.REJECT):
            text = f"has a dead letter after {min(self.dead_letters)} of {queue.attempts} deliveries"
            yield Anomaly.NEEDLESS_DEAD_LETTER, f"{text}, and was not rejected"

    def bad_end(self) -> tuple[Anomaly, str] | None:
        """The anomaly of a record that a drained queue has passed, if there is an anomaly."""
        if self.dead_letters or self._may_be(Verdict.ACCEPT):
            return None
        if self._may_be(Verdict.REJECT):
            return Anomaly.LOST_DEAD_LETTER, "was rejected, and has no dead letter"
        text = f"was delivered {len(self.deliveries)} times, was not accepted, and has no dead letter"
        return Anomaly.ABANDONED_TASK, text

    def _may_be(self, verdict: Verdict) -> bool:
        return any(
            attempt.verdict is verdict and attempt.outcome is not Outcome.REFUSED for attempt in self.attempts
        )

    def _is_first_end(self, attempt: Attempt) -> bool:
        """Whether no other acknowledgement can have moved the start offset past the record before."""
        return not any(
            other is not attempt
            and other.verdict in _FINISHING
            and other.outcome is not Outcome.REFUSED
            and other.began <= attempt.at
            for other in self.attempts
        )

    def _overlaps(self, owned: list[Attempt], lock: float) -> Iterator[tuple[Anomaly, str]]:
        """Compare the locks of each broker. A deposed leader's locks are void, but it may not know that."""
        until = {delivery: self._held_until(delivery, owned, lock) for delivery in self.deliveries}
        for one, other in combinations(self.deliveries, 2):
            if one.broker == other.broker and until[one] > other.at and until[other] > one.at:
                holder = f"{one.session.client} held its lock from {one.at:.3f} s to {until[one]:.3f} s"
                yield Anomaly.HELD_TWICE, f"went to {other.session.client} at {other.at:.3f} s; {holder}"

    def _held_until(self, delivery: JudgedDelivery, owned: list[Attempt], lock: float) -> float:
        """A time before which the lock has certainly not ended. `owned` were confirmed to an owner."""
        own = [attempt for attempt in owned if attempt.delivery is delivery and attempt.began >= delivery.at]
        renewed = max(
            [delivery.began, *(attempt.began for attempt in own if attempt.verdict is Verdict.RENEW)]
        )
        given_up = (
            attempt.began
            for attempt in self.attempts
            if attempt.session is delivery.session
            and attempt.verdict is not Verdict.RENEW
            and attempt.at > delivery.at
        )
        promised = min(renewed + lock, delivery.session.intact_until, min(given_up, default=inf))
        return max(delivery.began, promised, *(attempt.began for attempt in own))


def _after(confirmed: list[Attempt], delivery: JudgedDelivery, limit: int) -> Iterator[tuple[Anomaly, str]]:
    """The anomaly of a delivery whose fetch began after these acknowledgements were confirmed."""
    came = f"went to {delivery.session.client} from broker {delivery.broker} at {delivery.at:.3f} s"
    released = (attempt.delivery for attempt in confirmed if attempt.verdict is Verdict.RELEASE)
    counted = max(
        (released_delivery.count for released_delivery in released if released_delivery is not None),
        default=0,
    )
    if (end := next((attempt for attempt in confirmed if attempt.verdict in _FINISHING), None)) is not None:
        text = f"the {end.verdict.value} of {end.session.client} was confirmed at {end.at:.3f} s"
        yield Anomaly.RETURNED_TASK, f"{came}; {text}"
    elif not counted < delivery.count <= limit:
        text = f"as delivery {delivery.count} of {limit}, after the release of delivery {counted}"
        yield Anomaly.WRONG_DELIVERY_COUNT, f"{came} {text}"
