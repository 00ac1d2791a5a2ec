"""Remembers the outcomes of costly jobs. A job holds all of its input, so its outcome never changes."""

import asyncio
import hashlib
from collections import OrderedDict
from typing import Final
from weakref import WeakValueDictionary

import msgspec

from kraft.server.broker.registry.context import RunJob

MAX_BYTES: Final = 32 << 20
ENTRY_BYTES: Final = 200


class KeptOutcomes:
    """Runs each job once, also for many callers at the same time. Evicts the least recently used outcome.

    A failure is not kept, since a full disk or a missing extra may have caused it.
    """

    def __init__(self, run_job: RunJob) -> None:
        self._run_job = run_job
        self._outcomes: OrderedDict[bytes, bytes] = OrderedDict()
        self._size = 0
        self._running: WeakValueDictionary[bytes, asyncio.Lock] = WeakValueDictionary()

    async def run(self, job: bytes) -> bytes:
        """See `jobs.perform`."""
        key = hashlib.sha256(job).digest()
        async with self._running.setdefault(key, asyncio.Lock()):
            if key in self._outcomes:
                self._outcomes.move_to_end(key)
                return self._outcomes[key]
            outcome = await self._run_job(job)
            _, problem = msgspec.msgpack.decode(outcome, type=tuple[msgspec.Raw, str])
            if not problem:
                self._keep(key, outcome)
            return outcome

    def _keep(self, key: bytes, outcome: bytes) -> None:
        self._outcomes[key] = outcome
        self._size += ENTRY_BYTES + len(outcome)
        while self._size > MAX_BYTES:
            _, evicted = self._outcomes.popitem(last=False)
            self._size -= ENTRY_BYTES + len(evicted)
