"""A node that is due a vote is ready only when it has that vote."""

from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from tests.joining.nodes import Machine, kraft, machines
from tests.waiting import until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.xdist_group("cluster"),
    pytest.mark.asyncio(loop_scope="session"),
]

AN_HOUR = "autopilot.stabilization.ms=3600000"


async def page(node: Machine, path: str) -> Any:
    async with aiohttp.ClientSession() as http, http.get(f"http://{node.node_listener}{path}") as response:
        return await response.json()


async def until_ready(node: Machine) -> None:
    await until(partial(page, node, "/ready?scope=node"), lambda shown: shown["ready"])


async def voters_of(node: Machine) -> list[int]:
    return list((await page(node, "/status"))["controller"]["voters"])


@pytest.mark.parametrize("has_topic", [False, True], ids=["forming", "in use"])
async def test_the_third_node_is_ready_when_three_vote(tmp_path: Path, has_topic: bool) -> None:
    async with machines(tmp_path, "abc") as (first, second, third):
        await first.start("--init")
        await kraft("configs", "set", "--cluster", AN_HOUR, "-b", first.bootstrap)
        if has_topic:
            await kraft("topics", "create", "orders", "-b", first.bootstrap)
        await second.start("--join", first.token_file)
        await until_ready(second)  # two nodes have one voter
        await third.start("--join", first.token_file)
        if has_topic:
            waits = {"ready": False, "reasons": ["the voters are changing"]}
            shown = await until(
                partial(page, third, "/ready?scope=node"), lambda at: at["ready"] or at == waits
            )
            assert (shown, await voters_of(first)) == (waits, [1])
            await kraft("configs", "set", "--cluster", "autopilot.stabilization.ms=0", "-b", first.bootstrap)
        await until_ready(third)
        assert await voters_of(first) == [1, 2, 3]
