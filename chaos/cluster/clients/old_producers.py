"""Producers that mimic older client libraries: batch headers have no max timestamp."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

from chaos.cluster.clients.clients import Writer
from chaos.simulation.batches import without_time
from kafkawire.apis import ApiKey
from kafkawire.produce import ProduceRequest
from kraft.client.connections import Connection

SETTINGS = {"log.retention.check.interval.ms": "700", "producer.id.expiration.check.interval.ms": "700"}
"""Brokers check for expired producers this often, so a check can fall between an append and its retry."""

DISCONNECT_CHANCE = 0.15
"""Probability that a connection breaks after a Produce."""
DISCONNECT_DELAY = 0.004
"""Seconds from request to disconnect: the records arrive, but the response usually does not."""
RECONNECT_DELAYS = (0.0, 0.0, 1.0)
"""Seconds before reconnecting."""


class OldWriter(Writer):
    """A `Writer` whose batches have `max_timestamp` -1, like sarama before 1.45.1.

    Its connections sometimes break before the response arrives.
    """

    async def dial(self, make: Callable[[], Connection], name: str, port: int) -> None:
        """See `SimulatedClient`."""

        def make_old() -> Connection:
            connection = make()
            vars(connection)["send"] = partial(self._send_without_times, connection, connection.send)
            return connection

        await asyncio.sleep(self.rng.choice(RECONNECT_DELAYS))
        await super().dial(make_old, name, port)

    def _send_without_times(
        self, connection: Connection, send: Callable[..., Any], key: ApiKey, request: Any, *options: Any
    ) -> Any:
        if key is not ApiKey.PRODUCE:
            return send(key, request, *options)
        if self.rng.random() < DISCONNECT_CHANCE:
            self.context.simulator.call_at(self.now + DISCONNECT_DELAY, connection.close)
        return send(key, _without_times(request), *options)


def _without_times(request: ProduceRequest) -> ProduceRequest:
    parts = [
        part if part.records is None else part._replace(records=without_time(part.records))
        for part in request.partitions
    ]
    return request._replace(partitions=parts)
