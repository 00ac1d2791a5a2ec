"""The examples' servers and workers start on an empty cluster, and go on when another one replaces it."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from confluent_kafka import ConsumerGroupState, KafkaException
from confluent_kafka.admin import AdminClient

import kraft
from tests.docs.snippets import ROOT
from tests.sdk.citizen.test_new_cluster import Address, address  # noqa: F401 - a fixture
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.cluster, pytest.mark.long]


class Examples:
    """Runs the examples' programs against one address."""

    def __init__(self, cluster: Address, folder: Path, stack: ExitStack) -> None:
        self.cluster = cluster
        self._stack = stack
        variables = {
            "BOOTSTRAP_SERVERS": cluster.bootstrap,
            "SEND_TIMEOUT": str(PATIENCE),
            "PYTHONPATH": os.pathsep.join(map(str, ROOT.glob("examples/*/"))),
            **dict.fromkeys(["HOME", "XDG_RUNTIME_DIR"], str(folder)),  # for gunicorn's control socket
        }
        self._place = {"cwd": folder, "env": os.environ | variables}

    def start(self, *arguments: object, **options: object) -> None:
        command = [sys.executable, *map(str, arguments)]
        process = subprocess.Popen(command, start_new_session=True, **self._place, **options)
        self._stack.enter_context(process)
        self._stack.callback(os.killpg, process.pid, signal.SIGKILL)

    def serve(self, command: str) -> int:
        """Start a web server with a listener's descriptor in place of `{}`, and return the port."""
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.start("-m", *command.format(listener.fileno()).split(), pass_fds=[listener.fileno()])
            return listener.getsockname()[1]

    async def output(self, *arguments: object) -> str:
        command = [sys.executable, *map(str, arguments)]
        return await asyncio.to_thread(
            subprocess.check_output, command, text=True, timeout=PATIENCE, **self._place
        )

    async def wait_for(self, topic: str, values: list[str], *, may_repeat: bool = False) -> None:
        """`may_repeat` is for other clients, which may handle a record before they join the new group."""

        def is_complete(stored: list[str]) -> bool:
            return set(values) <= set(stored) if may_repeat else stored == values

        async with kraft.connect(self.cluster.bootstrap) as k:
            await until(k.topics, lambda topics: topic in topics)
            await until(k.topic(topic, value=str).values, is_complete)


@pytest.fixture
def examples(address: Address, tmp_path: Path) -> Iterator[Examples]:  # noqa: F811
    with ExitStack() as stack:
        yield Examples(address, tmp_path, stack)


def post(port: int, path: str, body: str, content_type: str) -> int:
    with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
        connection.request("POST", path, body, {"Content-Type": f"application/{content_type}"})
        return connection.getresponse().status


async def test_the_celery_worker(examples: Examples) -> None:
    examples.start("-m", "celery", "-A", "invoices", "worker", "--queues=celery,mail", "--concurrency=1")
    assert await examples.output("-m", "invoices") == "mailed an invoice of 16.49 in attempt 2\n"
    await examples.cluster.replace()
    assert await examples.output("-m", "invoices") == "mailed an invoice of 16.49 in attempt 2\n"


@pytest.mark.parametrize("flags", [(), ("--time-limit=1h",)], ids=["threads", "time-limit"])
async def test_the_django_worker(examples: Examples, flags: tuple[str, ...]) -> None:
    manage = ROOT / "examples/django_reports/reports.py"
    order = (manage, "shell", "--verbosity=0", "--command", "import reports; reports.order()")
    await examples.output(manage, "migrate")
    examples.start(manage, "kraft_worker", *flags)
    assert await examples.output(*order) == "16.49\nreminded Ada\n"
    await examples.cluster.replace()
    assert await examples.output(*order) == "16.49\nreminded Ada\n"


async def test_the_django_site(examples: Examples) -> None:
    port = examples.serve("gunicorn --preload --bind fd://{} signups")

    async def sign_up(name: str) -> None:
        assert await asyncio.to_thread(post, port, "/signups", f"name={name}", "x-www-form-urlencoded") == 201
        await examples.wait_for("signups", [name])

    await sign_up("ada")
    await examples.cluster.replace()
    await sign_up("bob")


async def test_the_fastapi_service(examples: Examples) -> None:
    port = examples.serve("uvicorn shop:app --fd {}")

    async def order(name: str) -> None:
        body = f'{{"id": "{name}", "cents": 1250}}'
        assert await asyncio.to_thread(post, port, "/orders", body, "json") == 202
        await examples.wait_for("receipts", [f"{name}: 12.50 EUR"])

    await order("A-1")
    await examples.cluster.replace()
    await order("A-2")


async def test_the_faststream_service(examples: Examples) -> None:
    examples.start("-m", "greeter")

    async def greet(*names: str) -> None:
        async with kraft.connect(examples.cluster.bootstrap) as k:
            await k.topic("users", value=kraft.JSON).send_many({"name": each} for each in names)
        await examples.wait_for("greetings", [f"Welcome, {each}!" for each in names], may_repeat=True)

    await greet("Ada", "Alan", "Ann")  # a reader that kept its offset would skip the later records
    await examples.cluster.replace()
    await greet("Bob", "Eve")


async def test_the_faust_service(examples: Examples) -> None:
    examples.start("-m", "page_views", "worker")

    async def view(*pages: str) -> None:
        async with kraft.connect(examples.cluster.bootstrap) as k:
            await k.topic("views", value=kraft.JSON).send_many({"page": each} for each in pages)
        await examples.wait_for("totals", [f'{{"{each}":1}}' for each in pages], may_repeat=True)

    async def until_counting() -> None:
        """Faust drops the records that it fetches during a rebalance, unless its group has an offset."""
        admin = AdminClient({"bootstrap.servers": examples.cluster.bootstrap})
        await until(
            lambda: asyncio.to_thread(admin.describe_consumer_groups(["page-views"])["page-views"].result),
            lambda group: group.state == ConsumerGroupState.STABLE,
            despite=(KafkaException,),
        )
        async with kraft.connect(examples.cluster.bootstrap) as k:

            async def topics_after_a_view() -> list[str]:
                await k.topic("views", value=kraft.JSON).send({"page": "probe"})
                return await k.topics()

            await until(topics_after_a_view, lambda topics: "totals" in topics)

    await view("home", "news", "help")
    await examples.cluster.replace()
    await until_counting()
    await view("shop", "cart")
