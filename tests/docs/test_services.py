"""The manual's long-running programs work on an empty cluster, and go on when another one replaces it."""

import asyncio
import runpy
from pathlib import Path

import pytest

import kraft
from tests.docs.snippets import ROOT, snippets_of
from tests.sdk.citizen.test_new_cluster import Address, address  # noqa: F401 - a fixture
from tests.waiting import PATIENCE, until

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


async def test_the_example_workers_outlast_their_cluster(
    address: Address,  # noqa: F811
    caplog: pytest.LogCaptureFixture,
) -> None:
    printed: list[str] = []
    alerts, billing, mailer, thumbnails = (
        runpy.run_path(str(ROOT / f"examples/{name}.py"), {"print": printed.append})
        for name in (
            "asyncio_service/alerts",
            "exactly_once/billing",
            "retries/mailer",
            "task_queue/thumbnails",
        )
    )

    async def use(number: int) -> None:
        async with kraft.connect(address.bootstrap) as k:
            for topic, value in (
                ("readings", alerts["Reading"]("oven", number)),
                ("orders", billing["Order"](number, 1, 1)),
                ("mail", mailer["Mail"]("ada@example.com", f"mail {number}")),
                ("mail", mailer["Mail"]("nobody", f"mail {number}")),
                ("pictures", thumbnails["Picture"]("cat", number)),
            ):
                await k.topic(topic, value=type(value)).send(value)
            outputs = ("alerts", "invoices", "mail.failed")
            await until(k.topics, lambda topics: set(outputs) <= set(topics))
            for topic in outputs:
                await until(k.topic(topic, value=str).values, lambda values: str(number) in str(values))
            await until(lambda: f"mail {number}" in str(printed) and f"cat is {number}" in str(printed))

    async with asyncio.TaskGroup() as group:
        workers = [
            group.create_task(each["serve"](address.bootstrap)) for each in (alerts, billing, thumbnails)
        ]
        workers.append(group.create_task(mailer["serve"](address.bootstrap, mailer["print_mail"])))
        await use(100)
        await address.replace()
        await until(
            lambda: all(f"topic {it} was deleted" in caplog.text for it in ("readings", "orders", "mail"))
        )
        await use(200)
        for each in workers:
            each.cancel()


async def test_requests_and_delays_outlast_their_cluster(address: Address) -> None:  # noqa: F811
    """The pages show both in short programs, but a service keeps its reply reader and its relay."""
    reminded: list[str] = []
    async with kraft.connect(address.bootstrap) as k:
        questions = k.topic("price-requests", value=str)
        prices = k.topic("prices", value=int)
        reminders = k.topic("reminders", value=str)

        async def answer(record: kraft.Record[bytes, str]) -> None:
            await prices.reply(record, 100 * len(record.value))

        async def use(item: str) -> None:
            for topic in (questions, prices, reminders):
                await topic.create(exist_ok=True)
            await reminders.send(item, after=0.2)
            assert await questions.request(item, replies=prices, timeout=PATIENCE) == 100 * len(item)
            await until(lambda: item in reminded)

        questions.read(group="pricing").handle_in_background(answer)
        reminders.read().handle_in_background(lambda record: reminded.append(record.value))
        await use("pear")
        await address.replace()
        await use("plums")
