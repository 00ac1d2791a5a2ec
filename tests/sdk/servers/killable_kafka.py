"""One Apache Kafka node that a test may kill, and start again."""

import contextlib
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

from interop import apache_kafka
from interop.jvm import SHORT_LIVED, java, serving
from kraft.launch.children import reserve_port
from tests.sdk.servers.apache import BROKER_SETTINGS, jars_of

_SETTINGS = {"broker.heartbeat.interval.ms": "500", "log.cleaner.dedupe.buffer.size": "4000000"}


class KillableKafka:
    """A node whose storage is formatted."""

    def __init__(self, jars: Path, properties: Path, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self._command = java(jars, "kafka.Kafka", str(properties), options=["-Xmx512m", *SHORT_LIVED])
        self._log = properties.with_name("server.log")
        self._life = contextlib.AsyncExitStack()

    async def start(self) -> None:
        pid = await self._life.enter_async_context(serving(self._command, self._log, b"Kafka Server started"))
        self._life.callback(os.kill, pid, signal.SIGKILL)

    async def kill(self) -> None:
        await self._life.aclose()


@contextlib.asynccontextmanager
async def killable_kafka(directory: Path, release: int) -> AsyncIterator[KillableKafka]:
    """Run Apache Kafka 3 or 4."""
    jars = await jars_of(release)
    bootstrap = f"127.0.0.1:{reserve_port()}"
    settings = apache_kafka.single_broker_settings(directory / "data") | BROKER_SETTINGS | _SETTINGS
    settings |= apache_kafka.quorum_settings(f"PLAINTEXT://{bootstrap}")
    properties = apache_kafka.write_properties(directory, settings)
    await apache_kafka.format_storage(jars, properties, apache_kafka.new_cluster_id())
    node = KillableKafka(jars, properties, bootstrap)
    await node.start()
    try:
        yield node
    finally:
        await node.kill()
