"""Text that a client has chosen stays text in every output."""

import io
import json
import logging
import re
import sys

import aiohttp
import pytest
import typer
import yaml
from prometheus_client.parser import text_string_to_metric_families

import kraft
from kraft.admin.operations.access.users import UserCredential, list_credentials, set_credential
from kraft.admin.operations.target import Target
from kraft.launch.local_cluster import HOST
from kraft.process.complaints import complaint
from kraft.process.events import Events, HumanFormatter, JsonFormatter
from kraft.process.usage import invoke
from tests.admin.commands.clients.scenes import fill_topic, join_classic, open_transaction
from tests.admin.top.seat import top
from tests.waiting import PATIENCE, until

MARKUP = '[/][red]<b>{0}%s:a:"'
ODD = f"{MARKUP}\x1b]0;title\x07\x1b[8m\x9b2J\r\x7f\x85\u2028\u202e\\\nforged"
ACTIVE = re.compile(r"[\x00-\x09\x0b-\x1f\x7f-\x9f\u2028-\u202e\ud800-\udfff]|^\s*forged", re.MULTILINE)


def assert_inert(output: str) -> None:
    assert MARKUP[:-1] in output
    assert not ACTIVE.search(output), output


def texts_in(value: object) -> list[str]:
    if isinstance(value, dict | list):
        parts = [*value, *value.values()] if isinstance(value, dict) else value
        return [text for each in parts for text in texts_in(each)]
    return [str(value)]


def logged(formatter: logging.Formatter, caplog: pytest.LogCaptureFixture) -> str:
    caplog.clear()
    Events("part").error("event", name=ODD + "\udc80", names=[ODD], failure=ValueError(ODD))
    logging.getLogger("library").warning("%s", ODD)
    return "\n".join(map(formatter.format, caplog.records))


def test_in_the_log_of_a_node(caplog: pytest.LogCaptureFixture) -> None:
    lines = logged(HumanFormatter(), caplog).splitlines()
    assert [each[:1].isdigit() for each in lines] == [True, False, False, True]
    assert_inert("\n".join(lines).replace("\n  forged", ""))
    assert_inert(document := logged(JsonFormatter(), caplog))
    assert json.loads(document.splitlines()[0])["names"] == [ODD]


def test_in_errors_and_warnings_of_programs(monkeypatch: pytest.MonkeyPatch) -> None:
    assert_inert(complaint(ODD))
    app = typer.Typer()
    library = logging.Logger("library")
    app.command("warn")(lambda: library.warning("%s", ODD))
    monkeypatch.setattr(sys, "stderr", printed := io.StringIO())
    invoke(app, "program", [])
    assert_inert(printed.getvalue())


@pytest.mark.cluster
@pytest.mark.parametrize("kind", ["kraft"])
async def test_in_commands_screens_and_metrics(cli, kraft_plan, bootstrap, name) -> None:
    odd = name + ODD
    async with Target({"bootstrap.servers": bootstrap, "client.id": odd}, timeout=PATIENCE) as target:
        await fill_topic(target, name)
        await join_classic(target, odd, name)
        async with kraft.connect(bootstrap) as client:
            await client.topic(name).send(odd.encode(), key=odd, headers={odd: odd})
        producer = await open_transaction(target, odd, name)
        await cli.run("quotas set producer_byte_rate=1MiB --client-id", odd)
        await cli.run(f"queues create --no-dead-letters --topic {name}", f"q{odd}")
        # The command refuses such a name for a new user, but another tool may have stored it.
        await set_credential(target, UserCredential(odd, "SCRAM-SHA-512", 4096), "first password")
        await until(lambda: list_credentials(target), lambda stored: any(one.user == odd for one in stored))
        await cli.run("users set", odd, input="password\n")
        try:
            await check_commands(cli, name, odd)
            await check_metrics(kraft_plan, odd)
            for view in (["groups"], ["queues"], ["messages", name]):
                async with top(bootstrap, *view, size=(250, 100)) as seat:
                    await seat.sees(re.escape(name + MARKUP[:8]))
                    assert not ACTIVE.search(seat.screen)
        finally:
            await producer.abort()
            await producer.close()
            for line in ("quotas delete --client-id", "users delete"):
                await cli.run(line, odd)
            await cli.run("groups remove-member", odd, "worker-1")
            for line, subject in (("groups delete", odd), ("queues delete", f"q{odd}")):
                await cli.run(line, subject)


async def check_commands(cli, topic: str, odd: str) -> None:
    records = f"consume {topic} --exit --from start --stable-only"
    for line, *arguments in (
        ("groups list --observe 0",),
        ("groups describe --observe 0", odd),
        ("queues list",),
        ("queues describe", f"q{odd}"),
        ("transactions list",),
        ("transactions describe", odd),
        ("quotas list",),
        ("users list",),
        (records,),
    ):
        assert_inert((await cli.run(line, *arguments, "-o", "table")).stdout)
        assert not ACTIVE.search((await cli.run(line, *arguments, "-o", "name")).stdout)
        as_json, as_yaml = [(await cli.run(line, *arguments, "-o", each)).stdout for each in ("json", "yaml")]
        documents = list(map(json.loads, as_json.splitlines())) if line == records else json.loads(as_json)
        for output, value in ((as_json, documents), (as_yaml, list(yaml.safe_load_all(as_yaml)))):
            assert_inert(output)
            assert any(odd in each for each in texts_in(value)), line
    assert_inert((await cli.run(records)).stdout)
    assert_inert((await cli.run(records, "-o", "csv")).stdout.replace("\r\n", "\n"))
    assert_inert(exported := (await cli.run("export")).stdout)
    assert odd in texts_in(yaml.safe_load(exported))
    assert_inert((await cli.run("groups describe", f"no{odd}", status=1)).stderr)


async def check_metrics(plan, odd: str) -> None:
    """The format has no escapes for most characters, so a label must come back exactly."""

    async def has_label() -> bool:
        for node in plan.nodes:
            async with http.get(f"http://{HOST}:{node.node_port}/metrics") as response:
                families = list(text_string_to_metric_families(await response.text()))
            if any(odd in sample.labels.values() for family in families for sample in family.samples):
                return True
        return False

    async with aiohttp.ClientSession() as http:
        await until(has_label)
