"""Fetches the jars of `make test-apache` ahead of time. A test fetches any jars that it still lacks."""

from __future__ import annotations

import asyncio

from tests.sdk.servers.apache import fetched, jars_of
from tests.sdk.servers.registry import registry_jars


async def fetch_all() -> None:
    await jars_of(4)
    await registry_jars()
    await fetched("java-serializers")
    await fetched("java-avro")
    await jars_of(3)


if __name__ == "__main__":
    asyncio.run(fetch_all())
