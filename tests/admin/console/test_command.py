"""`kraft console`."""

from __future__ import annotations

import asyncio
import io
import socket

from cli.embedded import run
from cli.terminal.streams import Terminal
from kraft.local_cluster import HOST
from tests.admin.console.calling import client_of
from tests.admin.support import CommandRunner, eventually, only_kraft


async def test_the_command_serves_a_context_until_ctrl_c(cli: CommandRunner, bootstrap: str) -> None:
    await cli.run("context add prod --protected -b", bootstrap)
    output = io.StringIO()
    terminal = Terminal(output, output, io.StringIO())
    arguments = ["console", "--port=0", "--allow-writes", "--allow-host=kafka.example", "--output=name"]
    command = asyncio.create_task(asyncio.to_thread(run, arguments, terminal))
    try:
        async with client_of((await asyncio.to_thread(eventually, output.getvalue)).strip()) as api:
            session = await api.call("GET", "session", headers={"Host": "kafka.example"})
            assert (session["name"], session["protected"], session["writable"]) == ("prod", True, True)
            await api.get("cluster")
    finally:
        terminal.interrupt()
    assert await command == 0


@only_kraft
def test_a_port_in_use_and_a_wrong_network_give_one_line(cli: CommandRunner) -> None:
    with socket.create_server((HOST, 0)) as taken:
        (line,) = cli("console --port", taken.getsockname()[1], status=1).stderr.splitlines()
    assert "Choose another --port" in line
    (line,) = cli("console --allow-network office", status=2).stderr.splitlines()
    assert "10.0.0.0/8" in line
