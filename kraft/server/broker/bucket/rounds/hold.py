"""Holds a broker's high watermarks for a snapshot point. Appends and replication go on meanwhile."""

import asyncio
from typing import Final, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import Clock
from kraft.server.stepping.budgets import ITEMS_PER_STEP
from replication.backups.moments import Moment
from replication.holds import CommitHold
from replication.partition import LocalReplica
from replication.replicas import Replicas

LONGEST_IDLE_HOLD: Final = 5.0
"""Seconds for which a hold may last while no record waits."""


class _Held(NamedTuple):
    token: str
    moment: Moment
    limit: float
    began: float


class WatermarkHold:
    """One hold at a time, which ends by itself. So no coordinator can stall producers beyond the limit."""

    def __init__(self, replicas: Replicas, clock: Clock) -> None:
        self._replicas = replicas
        self._clock = clock
        self._held: _Held | None = None
        self._commits: CommitHold[LocalReplica] = CommitHold("snapshot point")

    def begin(self, token: str, limit: float) -> Moment:
        """Hold, and let no record wait longer than `limit` seconds. Raises KafkaError during another hold."""
        if self._held is not None:
            raise KafkaError(ErrorCode.OPERATION_NOT_ATTEMPTED, "another snapshot point is in progress")
        self._replicas.outbox.holds.place(self._commits)
        self._held = _Held(token, Moment(self._replicas), limit, self._clock.monotonic())
        asyncio.get_running_loop().call_later(limit, self._check, self._held)
        return self._held.moment

    def release(self, token: str) -> Moment:
        """End the hold. Raises KafkaError if a high watermark may have risen since the hold began."""
        held = self._held
        if held is None or held.token != token:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, "the hold has ended")
        self.end()
        return held.moment

    def end(self) -> None:
        """End any hold."""
        self._held = None
        self._replicas.outbox.holds.release(self._commits)
        waiting = list(self._commits.waiting)
        self._commits.waiting.clear()
        self._resume(waiting)

    def _check(self, held: _Held) -> None:
        if held is not self._held:
            return
        if self._commits.waiting or self._clock.monotonic() >= held.began + LONGEST_IDLE_HOLD:
            self.end()
        else:
            asyncio.get_running_loop().call_later(held.limit, self._check, held)

    def _resume(self, waiting: list[LocalReplica]) -> None:
        for replica in waiting[:ITEMS_PER_STEP]:
            replica.resume_commits(self._clock.monotonic())
        if rest := waiting[ITEMS_PER_STEP:]:
            asyncio.get_running_loop().call_soon(self._resume, rest)
