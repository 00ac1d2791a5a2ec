"""The command lines of each page and of each `--help` run in bash, against a new cluster of three brokers.

The cluster has the topic `orders` and the group `billing`, unless the lines create `orders` themselves.
A line that ends in `# needs …` is only parsed, unless this test has what the line needs.
"""

from __future__ import annotations

import io
import json
import re
import sys
import threading
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest
from typer.main import get_command

from chaos.__main__ import app as chaos_app
from cli.app import app
from cli.embedded import run
from cli.frame.execution import DEGRADED, INTERRUPTED, UNAVAILABLE
from cli.terminal.streams import Terminal
from kraft.local_cluster import ClusterPlan, NodePlan
from kraft.operations.groups.offsets import commit_offsets
from kraft.operations.target import Target
from kraft.operations.topics.changes import create_topic
from kraft.processes import reserve_port
from tests.admin.frame.keyboard import on_terminal
from tests.admin.support import PATIENCE, isolate, settled
from tests.cli.dev_process import dev_cluster
from tests.docs import command_reference
from tests.docs.command_lines import PAGES, REFERENCE, all_commands, calls_in, lines_of
from tests.docs.shell import run_lines
from tests.docs.snippets import ROOT
from tests.own_nodes import OwnNodes
from tests.sdk.servers.apache import BROKER_SETTINGS
from tests.sdk.servers.apache_cluster import STEADY_SETTINGS
from tests.sdk.servers.entering import entered

COMMANDS = all_commands()
SCRIPTS = {str(page.relative_to(ROOT)): lines_of(page) for page in PAGES}
SCRIPTS |= {f"{name} --help": command.examples for name, command in COMMANDS.items()}

ONLY_PARSED = re.compile(r"# needs (?!Ctrl-C|a terminal|the file|kraft-node)|kraft chaos |/etc/")
"""Chaos runs take minutes, and have their own tests. The files in /etc name other machines."""
ADDRESS = re.compile(r"[A-Za-z0-9][\w.-]*:\d{4,5}\b|\w+://\S+")
FILES = {"server.properties": "node.id=1\n", "orders.properties": "retention.ms=1000\n"}
RUNNABLE = {
    name: kept
    for name, lines in SCRIPTS.items()
    if (kept := [line for line in lines if not ONLY_PARSED.search(line)])
}


@asynccontextmanager
async def new_cluster(directory: Path, *, with_orders: bool) -> AsyncIterator[str]:
    roles = {1: "controller,broker", 2: "broker", 3: "broker"}
    plan = ClusterPlan(
        tuple(NodePlan(*node, reserve_port(), reserve_port()) for node in roles.items()), directory
    )
    settings = (
        BROKER_SETTINGS
        | STEADY_SETTINGS
        | {"offsets.topic.replication.factor": "2", "transaction.state.log.replication.factor": "2"}
    )
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, directory, settings).start(plan.nodes)
        for address in plan.bootstrap.split(","):
            await settled(address)
        if with_orders:
            async with Target(plan.bootstrap, timeout=PATIENCE) as target:
                await add_orders(target)
        yield plan.bootstrap


async def add_orders(target: Target) -> None:
    await create_topic(target, "orders", partitions=3, replication_factor=2)
    for number in range(12):
        value = json.dumps({"id": number, "status": ("paid", "failed")[number % 2], "total": 20 * number})
        await target.client.topic("orders").send(value.encode(), key=f"order-{number}", partition=number % 3)
    await commit_offsets(target, "billing", {("orders", index): 1 for index in range(3)})


def kraft(arguments: list[str], terminal: Terminal) -> int:
    """Run a command. A server runs on free ports of loopback until it is ready, and a tail gets Ctrl-C."""
    match arguments:
        case [*_, "--help"]:
            return run(arguments, terminal)
        case ["dev", *flags]:
            with dev_cluster(*flags, "--port", "0", temporary=Path.cwd()) as (process, _):
                pass
            return process.returncode
        case ["run", *_]:
            own = f"--listeners=PLAINTEXT://127.0.0.1:0 --node-listener=127.0.0.1:{reserve_port()}"
            return run_until("node.ready", *arguments, *own.split(), "--log-dirs=data")
        case ["console", *_]:
            return run_until("http://", *arguments, "--port=0", "--listen=127.0.0.1")
        case ["top", *_]:
            return run_until("brokers", *arguments)
        case ["cluster" | "doctor", *_]:  # the verdict depends on this machine's disk and load
            status = run([*arguments, f"--timeout={PATIENCE}"], terminal)
            return 0 if status in (DEGRADED, UNAVAILABLE) else status
        case ["consume", *flags] if not {"--exit", "-e", "--file", "-f"} & {*flags}:
            ctrl_c = threading.Timer(0.3, terminal.interrupt)
            ctrl_c.start()
            status = run(arguments, terminal)
            ctrl_c.cancel()
            return 0 if status == INTERRUPTED else status
    return run(arguments, terminal)


def run_until(text: str, *arguments: str) -> int:
    with on_terminal([sys.executable, "-m", "kraft", *arguments], {"TERM": "xterm", "LINES": "24"}) as screen:
        screen.expect(text)
    return 0


@pytest.mark.cluster
@pytest.mark.long
@pytest.mark.parametrize("script", list(RUNNABLE))
def test_the_lines_run(script: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    text = "\n".join(RUNNABLE[script])
    assert set(ADDRESS.findall(re.sub(r" # .*", "", text))) <= {"localhost:9092"}, (
        "end the line with `# needs …`"
    )
    isolate(monkeypatch, tmp_path)
    monkeypatch.chdir(tmp_path)
    for name, content in FILES.items():
        (tmp_path / name).write_text(content)
    (tmp_path / "bin").mkdir()
    with entered(
        new_cluster(tmp_path, with_orders=not re.search(r"topics create orders(?!\S)", text))
    ) as bootstrap:
        monkeypatch.setenv("KRAFT_BOOTSTRAP", bootstrap)
        monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
        run_lines(text.replace("localhost:9092", bootstrap).splitlines(), tmp_path / "bin", kraft)


def test_the_lines_that_cannot_run_here_are_valid() -> None:
    lines = [line for lines in SCRIPTS.values() for line in lines if ONLY_PARSED.search(line)]
    calls = [call for line in lines for call in calls_in(line)]
    assert len(calls) >= len(lines) > 0
    nouns = {**get_command(app).commands, "chaos": get_command(chaos_app)}
    for noun, *words in calls:
        command = nouns[noun].commands[words.pop(0)] if hasattr(nouns[noun], "commands") else nouns[noun]
        command.make_context(noun, words).close()


def test_each_help_explains_every_flag_and_has_an_example() -> None:
    for name, command in COMMANDS.items():
        terminal = Terminal(io.StringIO(), io.StringIO(), io.StringIO())
        assert run([*name.split(), "--help"], terminal) == 0
        assert f"kraft {name}" in terminal.out.getvalue().partition("Examples:")[2]
        assert [each.name for each in command.params if not each.help and not each.hidden] == [], name


def test_the_readme_has_lines_and_the_reference_is_current() -> None:
    assert RUNNABLE["README.md"]
    renewal = f"python -m {command_reference.__name__} > {REFERENCE.relative_to(ROOT)}"
    assert REFERENCE.read_text(encoding="utf-8") == command_reference.page(), renewal
