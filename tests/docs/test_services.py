"""The manual's long-running programs work on an empty cluster, and go on when another one replaces it."""

import asyncio
import runpy
from pathlib import Path

import pytest

from tests.docs.snippets import ROOT, snippets_of
from tests.sdk.citizen.test_new_cluster import Address, address  # noqa: F401 - a fixture
from tests.waiting import until

pytestmark = [pytest.mark.cluster, pytest.mark.long]


async def test_the_services_outlast_their_cluster(address: Address, tmp_path: Path) -> None:  # noqa: F811
    printed: list[object] = []
    fastapi, _, django, notebook = (
        runpy.run_path(
            str(each.write(tmp_path, address.bootstrap)), {"print": lambda *it: printed.append(it)}
        )
        if "asyncio.run" not in each.code
        else {}
        for each in snippets_of(ROOT / "docs/sdk/services.md")
    )

    async def use(number: int) -> None:
        await until(fastapi["k"].health, lambda health: "waits for topic orders" in str(health.warnings))
        await fastapi["order"](number)
        await asyncio.to_thread(django["announce"], str(number))
        await asyncio.to_thread(notebook["clicks"].send, number)
        await until(lambda: ("billing", number) in printed and number in printed)
        assert await asyncio.to_thread(django["signups"].values) == [str(number)]

    with django["k"], notebook["k"]:
        notebook["clicks"].read().handle_in_background(lambda record: printed.append(record.value))
        async with fastapi["lifespan"](fastapi["app"]):
            await use(100)
            await address.replace()
            await use(200)
