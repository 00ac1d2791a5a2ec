"""A small shop's cluster for pictures and for trying things out: `python -m benchmarks.admin.showcase`.

Orders, payments and page views flow. `billing` and `shipping` keep up, `fraud-check` falls behind, and
`warehouse-export` has stopped.
"""

import asyncio
import contextlib
import itertools
import math
import random
import time
from collections.abc import AsyncIterator
from typing import NamedTuple

import kraft
from kraft.testing import Cluster

TICK = 0.25
"""Seconds between two bursts of traffic."""
HISTORY_MS = 3 * 3_600_000
CUSTOMERS = ("ada", "grace", "linus", "barbara", "edsger", "radia", "ken", "margaret", "alan", "frances")
PRODUCTS = ("espresso-beans", "grinder", "kettle", "filter-papers", "scale", "mug", "milk-jug")
CITIES = ("Lisbon", "Zürich", "Osaka", "Nairobi", "Toronto", "São Paulo")


class ShopTopic(NamedTuple):
    """A topic with `stored` records of the last hours, and about `rate` new records a second."""

    name: str
    partitions: int
    replicas: int
    stored: int
    rate: int
    config: dict[str, str]


SAFE = {"min.insync.replicas": "2"}
TOPICS = (
    ShopTopic("orders", 6, 3, 4200, 48, SAFE | {"retention.ms": "2592000000"}),
    ShopTopic("orders.dead-letters", 1, 3, 7, 0, SAFE),
    ShopTopic("payments", 3, 3, 3900, 40, SAFE),
    ShopTopic("shipments", 3, 3, 1500, 12, SAFE),
    ShopTopic("inventory", 3, 3, 800, 8, SAFE | {"cleanup.policy": "compact"}),
    ShopTopic("customers", 3, 3, 240, 0, SAFE | {"cleanup.policy": "compact"}),
    ShopTopic("page-views", 6, 2, 12000, 320, {"retention.ms": "86400000"}),
    ShopTopic("emails", 1, 1, 310, 0, {}),
)


def shop_record(topic: str, number: int, chance: random.Random) -> tuple[str, dict[str, object]]:
    """The key and the value of a topic's record."""
    order = f"A-{10_000 + number}"
    cents = chance.randrange(450, 24_000, 5)
    customer, product, city = (chance.choice(each) for each in (CUSTOMERS, PRODUCTS, CITIES))
    match topic:
        case "orders" | "orders.dead-letters":
            items = [{"sku": product, "quantity": chance.randint(1, 3)}]
            return order, {"id": order, "customer": customer, "cents": cents, "city": city, "items": items}
        case "payments":
            status = "declined" if chance.random() < 0.05 else "captured"
            return order, {"order": order, "status": status, "cents": cents, "currency": "EUR"}
        case "shipments":
            return order, {"order": order, "city": city, "express": chance.random() < 0.2}
        case "inventory":
            return product, {"sku": product, "in_stock": chance.randrange(400)}
        case "page-views":
            return f"visit-{number // 7}", {"path": f"/products/{product}", "ms": chance.randrange(8, 240)}
        case _:
            return customer, {"email": f"{customer}@example.com", "city": city}


class Showcase:
    """The running shop."""

    def __init__(self, cluster: Cluster, client: kraft.Client) -> None:
        self.cluster = cluster
        self.bootstrap = cluster.bootstrap_servers
        self._client = client
        self._chance = random.Random(1)
        self._numbers = {topic.name: itertools.count() for topic in TOPICS}

    async def kill_broker(self) -> None:
        """Kill a broker that does not hold the only replica of `emails`."""
        spared = await asyncio.to_thread(self.cluster.leader, "emails")
        await asyncio.to_thread([each for each in self.cluster.brokers if each is not spared][-1].kill)

    async def heal(self) -> None:
        """Start the killed broker, and wait until its replicas are in sync."""
        await asyncio.to_thread(self.cluster.heal)

    async def stock(self) -> None:
        """Create the topics, the records of the last hours, and the group that has stopped."""
        began = int(time.time() * 1000) - HISTORY_MS
        for each in TOPICS:
            topic = self._client.topic(each.name)
            await topic.create(partitions=each.partitions, replicas=each.replicas, config=each.config)
            for index in range(each.stored):
                await self._send(each.name, began + HISTORY_MS * index // each.stored)
        await self._client.flush()
        async with self._client.topic("orders").read(
            group="warehouse-export", enable_auto_commit=False
        ) as records:
            await records.commit(dict.fromkeys(await records.assigned(), 250))

    async def sell(self) -> None:
        """Send records at rates that rise and fall, until cancelled."""
        for tick in itertools.count():
            for phase, topic in enumerate(TOPICS):
                demand = 1 + 0.5 * math.sin(tick / 45 + phase) + self._chance.uniform(-0.2, 0.2)
                for _ in range(round(topic.rate * TICK * demand)):
                    await self._send(topic.name)
            await asyncio.sleep(TICK)

    async def serve(self, group: str, member: int, topic: str, rate: int, protocol: str = "classic") -> None:
        """Read at most `rate` records a second as a member of `group`, until cancelled."""
        async with (
            kraft.connect(self.bootstrap, client_id=f"{group}-{member}", group_protocol=protocol) as client,
            client.topic(topic).read(group=group, auto_commit_interval_ms=500) as records,
        ):
            assigned = await records.assigned()
            committed = await records.committed()
            with contextlib.suppress(kraft.CommitFailedError):  # another member has joined meanwhile
                await records.commit({each: committed.get(each, 0) for each in assigned})
            while True:
                await records.poll(max_records=round(rate * TICK))
                await asyncio.sleep(TICK)

    async def _send(self, topic: str, timestamp: int | None = None) -> None:
        key, value = shop_record(topic, next(self._numbers[topic]), self._chance)
        headers = {"trace-id": f"{self._chance.getrandbits(64):016x}", "source": "web-shop"}
        if topic == "orders.dead-letters":
            headers["error"] = "address not found"
        typed = self._client.topic(topic, value=kraft.JSON)
        await typed.send_soon(value, key=key, headers=headers, timestamp=timestamp)


@contextlib.asynccontextmanager
async def showcase(controllers: int = 3) -> AsyncIterator[Showcase]:
    """Run the shop on three brokers. The traffic runs on the caller's event loop."""
    with Cluster(brokers=3, controllers=controllers) as cluster:
        async with kraft.connect(cluster.bootstrap_servers, client_id="web-shop") as client:
            shop = Showcase(cluster, client)
            await shop.stock()
            services = (
                shop.sell(),
                shop.serve("billing", 1, "orders", 20_000, "consumer"),
                shop.serve("billing", 2, "orders", 20_000, "consumer"),
                shop.serve("shipping", 1, "payments", 20_000),
                shop.serve("fraud-check", 1, "payments", 12),
            )
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(service) for service in services]
                yield shop
                for task in tasks:
                    task.cancel()


async def main() -> None:
    """Run the shop until Ctrl-C. A broker is down for 15 seconds of each minute."""
    async with showcase() as shop:
        print(f"kraft top --bootstrap-server {shop.bootstrap}", flush=True)
        while True:
            await asyncio.sleep(45)
            await shop.kill_broker()
            await asyncio.sleep(15)
            await shop.heal()


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main())
