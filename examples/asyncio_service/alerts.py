"""Sends an alert for each reading above a limit, until Ctrl-C: `python alerts.py`."""

import asyncio
import contextlib
import os
from dataclasses import dataclass

import kraft

MAX_CELSIUS = 80.0


@dataclass
class Reading:
    sensor: str
    celsius: float


async def serve(servers: str) -> None:
    async with kraft.connect(servers, client_id="alerts") as k:
        readings = k.topic("readings", value=Reading)
        alerts = k.topic("alerts", value=str)
        await readings.create(exist_ok=True)
        await alerts.create(exist_ok=True)
        async with readings.read(group="alerting", wait_for_topics=True) as records:
            async for record in records:
                reading = record.value
                if reading.celsius > MAX_CELSIUS:
                    await alerts.send(f"{reading.sensor} is at {reading.celsius:.0f} °C", key=reading.sensor)


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(serve(os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092")))
