"""Logs and counts the autopilot's actions, and keeps the latest for `kraft autopilot`.

Moves that begin or end together, for the same reason, share a line.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterable
from typing import Final
from uuid import UUID

from kafkawire.private.autopilot import PastAction
from kraft.process.events import Events
from metadata.autopilot.decide import Plan
from metadata.autopilot.report import running_move, some_of, why
from metadata.autopilot.survey import ReplicaCounts
from metadata.autopilot.votes import VoteChange
from metadata.controller.commands.autopilot_commands import Move, SteerReply
from metadata.records import MoveReason

MAX_HISTORY: Final = 50


class Journal:
    """`begun` counts actions by their reason."""

    def __init__(self, wall_ms: Callable[[], int], begun: Counter[str]) -> None:
        self.history: deque[PastAction] = deque(maxlen=MAX_HISTORY)
        self._wall_ms = wall_ms
        self._begun = begun
        self._running: dict[tuple[UUID, int], Move] = {}
        self._last = Plan()
        self._refusal = ""
        self._events = Events("autopilot")

    def note_decision(self, plan: Plan, survey: ReplicaCounts) -> list[Move]:
        """Log what is new in a decision. Returns the moves that have reached their targets since the last."""
        last = self._last
        self._last = plan
        if plan.outage and plan.outage != last.outage:
            self._events.warning("autopilot.outage", nodes=",".join(map(str, plan.outage)))
            self._keep(f"Stopped, since nodes {some_of(plan.outage)} are down at once.")
        known = {obstacle[:2] for obstacle in last.obstacles}
        for obstacle in plan.obstacles:
            if obstacle[:2] not in known:
                self._events.info("autopilot.hindered", reason=obstacle.sentence)
        before = self._running
        self._running = {
            (entry.topic.topic_id, entry.number): running_move(survey, entry) for entry in survey.running
        }
        ended = [
            move for key, move in before.items() if key not in self._running and _has_arrived(survey, move)
        ]
        if ended:
            self._events.info("autopilot.moved", partitions=_names(ended), bytes=sum(map(_copied, ended)))
            self._keep(f"Finished moving {_names(ended)}.")
        return ended

    def note_steering(self, done: SteerReply) -> None:
        """Log the actions that the controller has accepted."""
        by_cause: dict[str, list[Move]] = {}
        for move in done.moves:
            self._begun[move.reason.value] += 1
            by_cause.setdefault(why(move), []).append(move)
            if move.reason is not MoveReason.LEADERS:
                self._running[move.topic_id, move.partition] = move
        for cause, moves in by_cause.items():
            self._events.info(
                "autopilot.moving", partitions=_names(moves), bytes=sum(map(_copied, moves)), reason=cause
            )
            verb = "Changed the leader of" if moves[0].reason is MoveReason.LEADERS else "Began to move"
            self._keep(f"{verb} {_names(moves)}: {cause}.")
        if done.withdrawals:
            names = some_of([f"{move.topic}-{move.partition}" for move in done.withdrawals])
            self._events.warning("autopilot.withdrawn", partitions=names)
            self._keep(f"Abandoned the new replicas of {names}.")
        if done.secured:
            self._events.info("autopilot.secured", topics=some_of(done.secured))
            self._keep(f"Set min.insync.replicas=2 for {some_of(done.secured)}.")

    def note_vote(self, change: VoteChange) -> None:
        """Log a change of the voters."""
        self._begun["vote"] += 1
        self._refusal = ""
        self._events.info(
            "autopilot.vote", controller=change.node_id, votes=change.promotes, reason=change.reason
        )
        self._keep(
            f"Made node {change.node_id} a {'voter' if change.promotes else 'learner'}: {change.reason}."
        )

    def note_refused_vote(self, change: VoteChange, reason: str) -> None:
        """Log a change of the voters that failed, unless the last one failed alike."""
        if reason != self._refusal:
            self._refusal = reason
            self._events.warning("autopilot.vote_refused", controller=change.node_id, reason=reason)
            self._keep(f"Could not change the vote of node {change.node_id}. {reason}")

    def _keep(self, text: str) -> None:
        self.history.append(PastAction(self._wall_ms(), text))


def _has_arrived(survey: ReplicaCounts, move: Move) -> bool:
    partition = survey.image.topics.partition(move.topic_id.bytes, move.partition)
    return partition is not None and partition.replicas == move.target


def _copied(move: Move) -> int:
    return move.size * len(set(move.target).difference(move.before))


def _names(moves: Iterable[Move]) -> str:
    return some_of([f"{move.topic}-{move.partition}" for move in moves])
