"""Measures how a storm of SCRAM logins delays a client that has logged in.

    python -m benchmarks.holds.login_storm [--logins 20000] [--at-once 2000]

The established client is a process of its own, and sends one Metadata request each millisecond.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import multiprocessing
import statistics
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

from benchmarks.holds.metered_node import PassReports
from kafkawire.apis import ApiKey
from kafkawire.messages import decode_response, encode_request, request_class
from kraft.client.security.passwords import ScramLogin
from kraft.credentials.initial_users import initial_user, write_initial_users
from kraft.launch.local_cluster import HOST, LocalCluster, plan_cluster
from kraft.server.system.open_files import raise_limit

MECHANISM = "SCRAM-SHA-512"
TARGET_MS = 50
_LOGIN = ScramLogin(MECHANISM, "storm", "secret")
_SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": MECHANISM,
}
_METERED = (sys.executable, "-m", "benchmarks.holds.metered_node")


class _Connection:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self.writer = reader, writer

    async def call(self, key: ApiKey, version: int, **values: object) -> Any:
        self.writer.write(encode_request(key, version, 1, request_class(key)(**values)))
        size = int.from_bytes(await self._reader.readexactly(4))
        return decode_response(key, version, await self._reader.readexactly(size))

    async def exchange(self, message: bytes) -> bytes:
        return bytes((await self.call(ApiKey.SASL_AUTHENTICATE, 2, auth_bytes=message)).auth_bytes)


async def _log_in(port: int) -> _Connection:
    connection = _Connection(*await asyncio.open_connection(HOST, port))
    await connection.call(ApiKey.SASL_HANDSHAKE, 1, mechanism=MECHANISM)
    await _LOGIN.authenticate(connection.exchange)
    return connection


def _established_client(port: int, begun: Path, over: Path) -> list[float]:
    """Returns the milliseconds of each round trip. The two files signal between the processes."""

    async def round_trip() -> float:
        await asyncio.sleep(0.001)
        start = time.perf_counter()
        await connection.call(ApiKey.METADATA, 4, topics=[])
        return 1000 * (time.perf_counter() - start)

    delays = []
    with asyncio.Runner() as runner:
        connection = runner.run(_log_in(port))
        runner.run(round_trip())
        begun.touch()
        while not over.exists():
            delays.append(runner.run(round_trip()))
    return delays


async def _storm(port: int, logins: int, at_once: int) -> float:
    """Returns the seconds that all logins took."""
    numbers, start = itertools.count(), time.perf_counter()

    async def one_after_another() -> None:
        while next(numbers) < logins:
            (await _log_in(port)).writer.close()

    await asyncio.gather(*(one_after_another() for _ in range(at_once)))
    return time.perf_counter() - start


async def _measure(folder: Path, logins: int, at_once: int) -> None:
    plan = plan_cluster(1, 1, folder)
    (node,) = plan.nodes
    assert node.kafka_port is not None
    write_initial_users(folder / node.name, [initial_user("storm", "secret", MECHANISM)])
    begun, over = folder / "begun", folder / "over"
    async with LocalCluster(plan, _SETTINGS, lambda _: _METERED) as cluster:
        await cluster.start()
        passes = PassReports(cluster.processes[node.node_id].log_path)
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            client = process.submit(_established_client, node.kafka_port, begun, over)
            try:
                while not begun.exists() and not client.done():  # noqa: ASYNC110 - another process
                    await asyncio.sleep(0.05)
                passes.longest()
                seconds = await _storm(node.kafka_port, logins, at_once)
            finally:
                over.touch()
            delays = client.result()
    percentiles = statistics.quantiles(delays, n=100, method="inclusive")
    print(f"{logins} logins, {at_once} at once: {logins / seconds:.0f} a second")
    print(f"longest pass of the node's event loop: {passes.longest():.1f} ms of CPU")
    print(
        f"{len(delays)} round trips of the established client: median {percentiles[49]:.1f} ms, "
        f"99 % {percentiles[98]:.1f} ms, longest {max(delays):.1f} ms (target: {TARGET_MS} ms)"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--logins", type=int, default=20_000)
    parser.add_argument("--at-once", type=int, default=2000)
    options = parser.parse_args()
    raise_limit()
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(_measure(Path(folder), options.logins, options.at_once))


if __name__ == "__main__":
    main()
