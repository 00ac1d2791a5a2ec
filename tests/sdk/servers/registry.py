"""Apicurio's schema registry, with its database in memory."""

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

from interop.jvm import SHORT_LIVED, serving
from kraft.launch.children import reserve_port
from tests.sdk.servers.apache import fetched


async def registry_jars() -> Path:
    """The folder with the unpacked registry."""
    return await fetched("apicurio-registry", "unpack-dependencies")


@contextlib.asynccontextmanager
async def running_registry(directory: Path) -> AsyncIterator[str]:
    """Run the registry, and yield the address of its Confluent-compatible API."""
    runner = await registry_jars() / "quarkus-run.jar"
    port = reserve_port()
    options = [
        "-Xmx384m",
        *SHORT_LIVED,
        "-Dquarkus.http.host=127.0.0.1",
        f"-Dquarkus.http.port={port}",
        "-Dquarkus.management.host=127.0.0.1",
        f"-Dquarkus.management.port={reserve_port()}",
    ]
    async with serving(["java", *options, "-jar", str(runner)], directory / "registry.log", b"Listening on"):
        yield f"http://127.0.0.1:{port}/apis/ccompat/v7"
