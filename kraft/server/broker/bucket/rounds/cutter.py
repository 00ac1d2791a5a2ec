"""Takes the cut of a round, by the steps of `replication.backups.moments`."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import HOLD, RELEASE, Calls, Hold
from metadata.controller.commands.bucket_commands import ConfirmMetadata
from replication.backups.moments import Cut, Moment, Notes, is_confirmed, judge

HOLD_LIMIT: Final = 0.25
"""Seconds for which a record may wait for a cut. A broker must reply within half of its limit."""
SLOW_HOLD_LIMIT: Final = 2.0
SLOW_FOR: Final = 600.0
"""The limit of a broker that has missed a cut within so many seconds."""


class Cutter:
    """Cuts for one coordinator. Slow brokers hold first, so the other brokers do not wait for them again."""

    def __init__(self, access: BucketAccess, calls: Calls) -> None:
        self._access = access
        self._base = access.base
        self._calls = calls
        self._slow_until: dict[int, float] = {}

    async def cut(self, polled: Mapping[int, Notes]) -> tuple[Cut, int]:
        """A cut among the brokers that have just answered a poll, and its time. Raises KafkaError."""
        base, token = self._base, self._access.token()
        others = polled.keys() - {base.identity.node_id}
        now = base.clock.monotonic()
        slow = {each for each in others if self._slow_until.get(each, now) > now}
        offsets = await self._hold(slow, Hold(token, SLOW_HOLD_LIMIT))
        offsets |= await self._hold(others - slow, Hold(token, HOLD_LIMIT))
        held = {each for each, offset in offsets.items() if offset <= base.replicas.image_offset}
        moment, time_ms = Moment(base.replicas), base.directories.expiry.now_ms()
        released, _ = await self._calls.ask_each(RELEASE, dict.fromkeys(others, token), SLOW_HOLD_LIMIT)
        notes = {each: found for each, found in released.items() if each in held}
        self._slow_until |= dict.fromkeys(others - notes.keys(), now + SLOW_FOR)
        notes[base.identity.node_id] = await base.turns.finish(moment.notes())
        if not is_confirmed(moment.image, await self._calls.command(ConfirmMetadata()), notes):
            raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH, "a broker outside the cut has become a leader")
        return await base.turns.finish(judge(moment.image, {**polled, **notes}, notes)), time_ms

    async def _hold(self, brokers: set[int], hold: Hold) -> dict[int, int]:
        """The metadata offsets of the brokers that hold. Waits a little for these metadata."""
        offsets, _ = await self._calls.ask_each(HOLD, dict.fromkeys(brokers, hold), hold.limit / 2)
        with contextlib.suppress(KafkaError):
            await self._calls.image_from(max(offsets.values(), default=-1), hold.limit / 4)
        return offsets
