"""Remembers the ids of registered schemas for all serializers of one registry."""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable
from weakref import WeakValueDictionary

from kraft.sdk.schemas.errors import RegistryError

MAX_IDS = 1000


class _Registering(asyncio.Lock):
    failure: RegistryError | None = None


class SchemaIds:
    """The ids of the newest registrations. Several threads and event loops may share the ids."""

    def __init__(self) -> None:
        self._ids: OrderedDict[Hashable, int] = OrderedDict()
        self._locks: WeakValueDictionary[Hashable, _Registering] = WeakValueDictionary()

    async def get(self, key: Hashable, register: Callable[[], Awaitable[int]]) -> int:
        """Return the id for `key`. Concurrent callers share one call of `register`, and its failure."""
        lock = self._locks.setdefault((asyncio.get_running_loop(), key), _Registering())
        earlier = lock.failure
        async with lock:
            if (schema_id := self._ids.get(key)) is not None:
                return schema_id
            if lock.failure is not None and lock.failure is not earlier:
                raise type(lock.failure)(lock.failure.message)
            try:
                schema_id = self._ids[key] = await register()
            except RegistryError as error:
                lock.failure = error
                raise
            if len(self._ids) > MAX_IDS:
                self._ids.popitem(last=False)
            return schema_id
