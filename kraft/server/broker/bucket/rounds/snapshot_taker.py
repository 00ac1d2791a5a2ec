"""Takes the snapshot point of a round, by the steps of `replication.backups.moments`."""

import contextlib
from collections.abc import Mapping
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import HOLD, RELEASE, Calls, Hold
from replication.backups.moments import Moment, Notes, SnapshotPoint, is_confirmed, judge

HOLD_LIMIT: Final = 0.25
"""Seconds for which a hold may delay a record. A broker must reply within half of its limit."""
SLOW_HOLD_LIMIT: Final = 2.0
"""The same for a broker that counts as slow."""
SLOW_FOR: Final = 600.0
"""Seconds for which a broker counts as slow, after it has missed a snapshot point."""


class SnapshotTaker:
    """Takes the snapshot points of one backup coordinator.

    Each broker holds its commits until the last broker has replied. So the slow brokers are asked first, and
    the producers of the other brokers do not wait for them.
    """

    def __init__(self, access: BucketAccess, calls: Calls) -> None:
        self._access = access
        self._base = access.base
        self._calls = calls
        self._slow_until: dict[int, float] = {}

    async def take(self, polled: Mapping[int, Notes], poll_offset: int) -> tuple[SnapshotPoint, int]:
        """A snapshot point among the brokers that have answered a poll, and its time. Raises KafkaError.

        Each of these brokers had the metadata up to `poll_offset` when it answered.
        """
        base = self._base
        token = self._access.token()
        others = polled.keys() - {base.identity.node_id}
        now = base.clock.monotonic()
        slow = {broker_id for broker_id in others if self._slow_until.get(broker_id, now) > now}

        # 1. The other brokers hold. A broker counts only if its metadata are not newer than this broker's,
        # and not older than at the poll. Older metadata belong to a process that has started since the poll.
        # That process notes no partitions yet, which would look as if they were new and empty.
        offsets = await self._hold(slow, Hold(token, SLOW_HOLD_LIMIT))
        offsets |= await self._hold(others - slow, Hold(token, HOLD_LIMIT))
        own_offset = base.replicas.image_offset
        held = {broker_id for broker_id, offset in offsets.items() if poll_offset <= offset <= own_offset}

        # 2. This is the moment. The coordinator needs no hold, since it notes its offsets without a pause.
        moment = Moment(base.replicas)
        time_ms = base.directories.expiry.now_ms()

        # 3. A broker refuses the release if its hold has ended too early.
        released, _ = await self._calls.ask_each(RELEASE, dict.fromkeys(others, token), SLOW_HOLD_LIMIT)
        notes = {broker_id: reply for broker_id, reply in released.items() if broker_id in held}
        self._slow_until |= dict.fromkeys(others - notes.keys(), now + SLOW_FOR)
        notes[base.identity.node_id] = await base.turns.finish(moment.notes())

        # 4. No broker without a hold may have been elected unnoticed.
        later_image = await self._calls.confirmed_image()
        if not is_confirmed(moment.image, later_image, held=notes.keys()):
            raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH, "a broker without a hold has become a leader")

        # A broker that has missed the moment still uploads, up to its polled offsets, and counts as behind.
        snapshot = await base.turns.finish(judge(moment.image, {**polled, **notes}, held=notes.keys()))
        return snapshot, time_ms

    async def _hold(self, brokers: set[int], hold: Hold) -> dict[int, int]:
        """The metadata offsets of the brokers that hold. Waits a little for these metadata."""
        offsets, _ = await self._calls.ask_each(HOLD, dict.fromkeys(brokers, hold), hold.limit / 2)
        with contextlib.suppress(KafkaError):
            await self._calls.image_from(max(offsets.values(), default=-1), hold.limit / 4)
        return offsets
