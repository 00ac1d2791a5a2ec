"""Chooses the broker for requests that any broker can answer.

A client stays with one broker, so that its metadata do not go back in time. A broker that is disconnected
from its cluster keeps naming old leaders and coordinators. The other brokers omit such a broker once it is
fenced.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress

from kafkawire.apis import ApiKey
from kafkawire.errors import KafkaError
from kafkawire.frequent.metadata_client import MetadataRequest, MetadataResponse
from kraft.client.connections import CONNECTION_FAILURES

_Address = tuple[str, int]
_Broker = tuple[int, str, int, str | None]

_INTERVAL = 2.0
"""Minimum seconds between two checks. Only a response to the client's own request starts a check."""


class BrokerOrder:
    """Orders addresses, and checks in the background that other brokers list the broker in use."""

    def __init__(self, call: Callable[[int, ApiKey, MetadataRequest], Awaitable[MetadataResponse]]) -> None:
        self.unreachable: set[_Address] = set()
        self.checks: dict[int, asyncio.Task[None]] = {}
        """The running checks by broker, for the owner to cancel."""
        self._call = call
        self._preferred = -1
        self._due: float | None = None
        self._rotation = 0

    def addresses(self, brokers: Iterable[_Broker], seeds: Iterable[_Address], first: int) -> list[_Address]:
        """All known addresses. Unless `first` names a broker, recently unreachable addresses come last."""
        by_id = {node_id: (host, port) for node_id, host, port, _ in brokers}
        leading = [by_id[node_id] for node_id in (first, self._preferred) if node_id in by_id]
        known = dict.fromkeys([*leading, *by_id.values(), *seeds])
        return sorted(known, key=lambda address: address in self.unreachable and first < 0)

    def answered(self, address: _Address, brokers: Iterable[_Broker]) -> None:
        """Record a response from `address`. If a check is due, ask another broker for its broker list."""
        self.unreachable.discard(address)
        now = asyncio.get_running_loop().time()
        if self._due is None:
            self._due = now + _INTERVAL
        others = [(node_id, (host, port)) for node_id, host, port, _ in brokers if (host, port) != address]
        if now < self._due or not others:
            return
        self._due = now + _INTERVAL
        self._rotation = self._rotation + 1
        node_id, other = others[self._rotation % len(others)]
        if node_id not in self.checks:
            self.checks[node_id] = asyncio.create_task(self._check(address, node_id, other))
            self.checks[node_id].add_done_callback(lambda _: self.checks.pop(node_id))

    async def _check(self, in_use: _Address, node_id: int, address: _Address) -> None:
        with suppress(KafkaError, *CONNECTION_FAILURES):
            response = await self._call(node_id, ApiKey.METADATA, MetadataRequest(()))
            listed = {(broker.host, broker.port) for broker in response.brokers}
            if address in listed and in_use not in listed:
                self.unreachable.discard(address)
                self._preferred = node_id
