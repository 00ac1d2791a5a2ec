import asyncio
from pathlib import Path

from page_views import create_app

import kraft
from kraft.testing import Cluster


async def test_views_are_counted_by_page(kafka: Cluster, tmp_path: Path) -> None:
    async with asyncio.timeout(60), kraft.connect(kafka.bootstrap_servers) as k:
        views = k.topic(await kafka.topic("views"), value=kraft.JSON)
        totals = k.topic(await kafka.topic("totals"), value=kraft.JSON)
        await views.send_many([{"page": "home"}, {"page": "shop"}, {"page": "home"}])
        async with create_app(kafka.bootstrap_servers, str(tmp_path)), totals.read() as records:
            assert [(await anext(records)).value for _ in range(3)] == [{"home": 1}, {"shop": 1}, {"home": 2}]
