"""Asks nodes for `/ready`."""

import aiohttp

from kraft.client.cluster import ClusterOptions
from tests.waiting import until

TIMEOUT = 90.0
PATIENT = ClusterOptions(connect_timeout=TIMEOUT, metadata_timeout=TIMEOUT)
OWN = "/ready?scope=node"


async def until_ready(port: int, path: str = "/ready", *, expect: list[str] | None = None) -> None:
    """Wait until the node is ready, or until it gives exactly the reasons in `expect`."""
    wanted = (503 if expect else 200, {"ready": not expect, "reasons": expect or []})

    async def get() -> tuple[int, object]:
        async with (
            aiohttp.ClientSession() as session,
            session.get(f"http://127.0.0.1:{port}{path}") as response,
        ):
            return response.status, await response.json()

    # The node may not listen, or not have joined.
    await until(get, lambda seen: seen == wanted, despite=(aiohttp.ClientError,))
