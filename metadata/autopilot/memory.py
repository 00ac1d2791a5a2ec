"""The autopilot's soft state: how long nodes have been up or down, and which replicas have lately moved.

Every controller keeps a memory through all terms, so elections do not restart the timers. A standby sees the
brokers in the metadata, and the other controllers only in its own terms. The timers stand still while no
controller is active, because no broker can return then.
"""

from collections import Counter, deque
from collections.abc import Iterable, Mapping
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple

from metadata.autopilot.settings import AutopilotSettings
from metadata.autopilot.situation import NodeStates, ReplicaKey
from metadata.controller.commands.autopilot_commands import Move
from metadata.image import MetadataImage
from metadata.records import MoveReason
from metadata.roster import ALIVE_WITHIN, Roster

if TYPE_CHECKING:  # a standby plans nothing
    from metadata.autopilot.survey import ReplicaCounts

REMEMBERED: Final = 24 * 3600.0
"""Seconds for which a replica does not return to a broker that it has left for balance."""
MAX_DEPARTURES: Final = 20_000
DELETION_TIME: Final = 120.0
"""Seconds that a broker may take to delete a replica's files: twice the default of `file.delete.delay.ms`."""
PROGRESS_INTERVAL: Final = 60.0
MAX_HASTE: Final = 8

_FOR_BALANCE: Final = (MoveReason.RACKS, MoveReason.DISK, MoveReason.BALANCE)
_DOWN: Final = -1


class _Since(NamedTuple):
    """A broker's epoch while it is active, else _DOWN, and the beginning of that state."""

    epoch: int
    time: float


class AutopilotMemory:
    """`now` is monotonic seconds."""

    def __init__(self) -> None:
        self.departures: dict[ReplicaKey, float] = {}
        self.haste = 1
        """The factor of the configured rate. It doubles while clients write faster than the moves copy."""
        self._brokers: dict[int, _Since] = {}
        self._failed_since: dict[int, float] = {}
        self._caught_up_since: dict[int, float] = {}
        self._silent_since: dict[int, float] = {}
        self._term_began = -inf
        self._is_active = True
        self._stopped_at: float | None = None
        self._outage_ended = -inf
        self._has_outage = False
        self._left = deque[tuple[float, int, int]]()
        """The time, the broker and the size of each replica that has lately left, the oldest first."""
        self._freeing = Counter[int]()
        self._backlog: tuple[float, Mapping[ReplicaKey, int]] = (-inf, {})

    def note_leadership(self, now: float, *, has_leader: bool, is_active: bool) -> None:
        """Note a new term or leader of the quorum. `is_active` is whether this controller leads."""
        if self._stopped_at is not None:
            self._postpone(now - self._stopped_at)
        self._stopped_at = None if has_leader else now
        self._term_began = now
        self._is_active = is_active

    def _postpone(self, seconds: float) -> None:
        self._brokers = {
            broker_id: _Since(epoch, time + seconds) for broker_id, (epoch, time) in self._brokers.items()
        }
        self._outage_ended += seconds
        for times in (self._failed_since, self._caught_up_since, self._silent_since):
            times.update({node_id: time + seconds for node_id, time in times.items()})

    def observe(self, image: MetadataImage, now: float) -> None:
        """Note the brokers' states. Call it after each change of the brokers."""
        states = {
            broker_id: broker.epoch if broker.active else _DOWN for broker_id, broker in image.brokers.items()
        }
        known = self._brokers
        down = [broker_id for broker_id, since in known.items() if since.epoch == _DOWN]
        for broker_id in down:
            if states.get(broker_id, _DOWN) != _DOWN:
                self._silent_since.pop(broker_id, None)
                if len(down) > 1 and not self._is_active:  # only the active controller can tell an outage
                    self._outage_ended = now
        now = now if self._stopped_at is None else self._stopped_at
        self._brokers = {
            broker_id: known[broker_id]
            if broker_id in known and known[broker_id].epoch == epoch
            else _Since(epoch, now)
            for broker_id, epoch in states.items()
        }
        self._failed_since = {
            broker_id: self._failed_since.get(broker_id, now)
            for broker_id, broker in image.brokers.items()
            if broker.offline_log_dirs
        }

    def standing(self, roster: Roster | None, settings: AutopilotSettings, now: float) -> NodeStates:
        """Sort the nodes by their state and its duration. The time of an outage makes no node lost."""
        if self._has_outage:
            self._outage_ended = now
        voters, learners = (roster.voters, roster.learners) if roster else ((), ())
        if roster is not None:
            self._note_roster(roster, now)
        stable = now - settings.stabilization
        late = now - settings.replace_after
        counts = self._outage_ended <= late
        brokers = self._brokers.items()
        return NodeStates(
            settled=frozenset(
                broker_id for broker_id, since in brokers if since.epoch != _DOWN and since.time <= stable
            ),
            lost=frozenset(
                broker_id
                for broker_id, since in brokers
                if counts and since.epoch == _DOWN and since.time <= late
            ),
            lost_directories=frozenset(
                broker_id for broker_id, since in self._failed_since.items() if since <= late
            ),
            lost_controllers=frozenset(
                controller.node_id
                for controller in (*voters, *learners)
                if counts
                and now
                - (controller.silent_for if controller.is_alive else self.silent_for(controller.node_id, now))
                <= late
            ),
            steady_learners=frozenset(
                learner.node_id
                for learner in learners
                if learner.is_caught_up and self._caught_up_since[learner.node_id] <= stable
            ),
            is_calm=all(since.time <= late for _, since in brokers),
        )

    def _note_roster(self, roster: Roster, now: float) -> None:
        """At the start of a term, every controller looks alive, and none caught up. That ends no timer."""
        is_young = now - self._term_began < ALIVE_WITHIN
        silent = self._silent_since
        caught_up = self._caught_up_since
        self._silent_since = {
            controller.node_id: silent.get(controller.node_id, now - controller.silent_for)
            for controller in (*roster.learners, *roster.voters)
            if not controller.is_alive
            or (is_young and not controller.is_caught_up and controller.node_id in silent)
        }
        self._caught_up_since = {
            learner.node_id: caught_up.get(learner.node_id, now)
            for learner in roster.learners
            if learner.is_caught_up or (is_young and learner.node_id in caught_up)
        }

    def silent_for(self, node_id: int, now: float) -> float:
        """The seconds that count towards the replacement of a controller, as of the last `standing`."""
        return now - self._silent_since.get(node_id, now)

    def down_for(self, broker_id: int, now: float) -> float | None:
        """The seconds that count towards a broker's replacement; None if the broker is not down."""
        since = self._brokers.get(broker_id)
        return now - max(since.time, self._outage_ended) if since and since.epoch == _DOWN else None

    def freeing(self, now: float) -> Mapping[int, int]:
        """See `Situation.freeing`."""
        while self._left and now - self._left[0][0] >= DELETION_TIME:
            _, broker_id, size = self._left.popleft()
            self._freeing[broker_id] -= size
        return +self._freeing

    def note_survey(self, survey: ReplicaCounts, now: float, *, has_outage: bool) -> None:
        """Note the state that a decision has found."""
        self._has_outage = has_outage
        self._note_progress(survey, now)
        while self.departures and now - next(iter(self.departures.values())) > REMEMBERED:
            del self.departures[next(iter(self.departures))]

    def note_begun(self, moves: Iterable[Move], now: float) -> None:
        """Note the moves that the controller has accepted."""
        for move in moves:
            if move.reason in _FOR_BALANCE:
                for broker_id in set(move.before).difference(move.target):
                    self.departures[move.topic_id, move.partition, broker_id] = now
        while len(self.departures) > MAX_DEPARTURES:
            del self.departures[next(iter(self.departures))]

    def note_ended(self, move: Move, now: float) -> None:
        """Note a move that has reached its target."""
        if move.size:
            for broker_id in set(move.before).difference(move.target):
                self._left.append((now, broker_id, move.size))
                self._freeing[broker_id] += move.size

    def _note_progress(self, survey: ReplicaCounts, now: float) -> None:
        missing = {
            (entry.topic.topic_id, entry.number, broker_id): entry.size - survey.size_on(broker_id, entry)
            for entry in survey.running
            for broker_id in entry.image.adding
            if broker_id not in entry.image.isr
            and survey.image.is_active(broker_id)
            and entry.image.has_leader
        }
        began, before = self._backlog
        if not missing:
            self.haste = 1
        elif before and before.keys() <= missing.keys():
            if now - began < PROGRESS_INTERVAL:
                return
            if 0 < sum(before.values()) <= sum(missing[key] for key in before):
                self.haste = min(MAX_HASTE, 2 * self.haste)
        self._backlog = now, missing
