"""Producers as older client libraries have them: the header of a batch names no time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

from chaos.cluster.clients.clients import Writer
from chaos.simulation.batches import without_time
from kafkawire.apis import ApiKey
from kafkawire.produce import ProduceRequest
from kraft.client.connections import Connection

SETTINGS = {"log.retention.check.interval.ms": "700"}
"""Brokers forget expired producers that often: between an append and its retry, if the answer was lost."""

LOST_ANSWERS = 0.15
"""How often a connection breaks after a Produce."""
ANSWER_TAKES = 0.004
"""Seconds from the request to the break: the records are there, the answer mostly is not."""
ABSENCES = (0.0, 0.0, 1.0)
"""Seconds before a new connection."""


class OldWriter(Writer):
    """A `Writer` whose batches have the `max_timestamp` -1, as those of sarama before 1.45.1, and whose
    connections break now and then before the answer comes."""

    async def dial(self, make: Callable[[], Connection], name: str, port: int) -> None:
        """See `Client`."""

        def make_old() -> Connection:
            connection = make()
            vars(connection)["send"] = partial(self._send_without_times, connection, connection.send)
            return connection

        await asyncio.sleep(self.rng.choice(ABSENCES))
        await super().dial(make_old, name, port)

    def _send_without_times(
        self, connection: Connection, send: Callable[..., Any], key: ApiKey, request: Any, *options: Any
    ) -> Any:
        if key is not ApiKey.PRODUCE:
            return send(key, request, *options)
        if self.rng.random() < LOST_ANSWERS:
            self.surroundings.world.call_at(self.now + ANSWER_TAKES, connection.close)
        return send(key, _without_times(request), *options)


def _without_times(request: ProduceRequest) -> ProduceRequest:
    parts = [
        part if part.records is None else part._replace(records=without_time(part.records))
        for part in request.partitions
    ]
    return request._replace(partitions=parts)
