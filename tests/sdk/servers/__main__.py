"""Runs a command beside Apache Kafka and a schema registry, which all test processes of the command share.

With a shell as the command, many runs of `pytest -m apache` use the same servers.
"""

import argparse
import asyncio
import contextlib
import os
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import msgspec

from tests.sdk.servers.apache import running_kafka
from tests.sdk.servers.apache_cluster import running_cluster
from tests.sdk.servers.entering import SERVERS_VARIABLE
from tests.sdk.servers.registry import running_registry


async def run(command: Sequence[str], directory: Path, release: int, *, cluster: bool) -> int:
    servers = {"registry": running_registry(directory)}
    if cluster:
        servers["cluster"] = running_cluster(directory, release)
    else:
        servers["kafka"] = running_kafka(directory, release)
    async with contextlib.AsyncExitStack() as stack:
        async with asyncio.TaskGroup() as group:
            starts = {
                name: group.create_task(stack.enter_async_context(each)) for name, each in servers.items()
            }
        for name, start in starts.items():
            (directory / f"{name}.json").write_bytes(msgspec.json.encode(start.result()))
        process = await asyncio.create_subprocess_exec(
            *command, env={**os.environ, SERVERS_VARIABLE: str(directory)}
        )
        return await process.wait()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.sdk.servers", description=__doc__)
    parser.add_argument("--release", type=int, choices=(2, 3, 4), default=4, help="of Apache Kafka")
    parser.add_argument(
        "--cluster", action="store_true", help="three brokers for tests/admin, instead of one"
    )
    parser.add_argument("command", nargs="+")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="java-test-servers-") as folder:
        sys.exit(
            asyncio.run(run(arguments.command, Path(folder), arguments.release, cluster=arguments.cluster))
        )
