"""`kraft console`."""

import asyncio
import io
import signal
import socket
import subprocess

import pytest

from cli.embedded import run
from cli.terminal.streams import Terminal
from kraft.admin.console.login import attempts
from kraft.launch.local_cluster import HOST
from tests.admin.console.calling import basic, client_of
from tests.admin.support import CommandRunner, only_kraft
from tests.cli.dev_process import KRAFT, WITH_HANGUPS
from tests.sdk.servers.apache import PASSWORD, USER
from tests.waiting import PATIENCE, eventually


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


async def assert_login(flags: list[str], user: str, password: str) -> None:
    """`kraft console --login` admits only the right password, and then acts as the user."""
    output = io.StringIO()
    terminal = Terminal(output, output, io.StringIO())
    arguments = ["console", "--port=0", "--login", "--output=name", *flags]
    command = asyncio.create_task(asyncio.to_thread(run, arguments, terminal))
    try:
        async with client_of((await asyncio.to_thread(eventually, output.getvalue)).strip()) as api:
            await api.get("topics", 401)
            await api.call("GET", "topics", 401, headers=basic(user, "wrong"))
            api.http.headers.update(basic(user, password))
            assert (await api.get("session"))["principal"] == f"User:{user}"
            assert (await api.get("cluster"))["overview"]["nodes"]
    finally:
        terminal.interrupt()
    assert await command == 0


@pytest.mark.cluster
async def test_a_login_needs_no_credentials_but_a_listener_with_sasl(
    offline_cli, secured, monkeypatch
) -> None:
    monkeypatch.setattr(attempts, "FAILURE_DELAY", 0.0)
    await assert_login(secured.flags(), "reader", secured.password("reader"))
    for flags, status, reason in (
        (["-Xsecurity.protocol=SSL", *secured.flags()], 2, "a login needs a listener with SASL"),
        (["-b", secured.nodes.plan.bootstrap], 1, "is not trusted"),
    ):
        (line,) = (await offline_cli.run("console --login", *flags, status=status)).stderr.splitlines()
        assert reason in line


@pytest.mark.apache
@pytest.mark.usefixtures("offline_cli")
async def test_a_login_to_apache_kafka(apache_kafka, monkeypatch) -> None:
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")  # a JVM is slow in its first TLS handshake
    flags = [
        "-b",
        apache_kafka.addresses["SASL_SSL"],
        f"-Xssl.ca.location={apache_kafka.certificates}/ca.pem",
    ]
    await assert_login(flags, USER, PASSWORD)


@only_kraft
def test_a_port_in_use_and_a_wrong_network_give_one_line(cli: CommandRunner) -> None:
    with socket.create_server((HOST, 0)) as taken:
        port = taken.getsockname()[1]
        (line,) = cli("console --port", port, status=1).stderr.splitlines()
    assert f"cannot listen on {HOST}:{port}: address already in use. Choose another --port" in line
    (line,) = cli("console --allow-network office", status=2).stderr.splitlines()
    assert "10.0.0.0/8" in line


@only_kraft
@pytest.mark.long
@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize("sent", [signal.SIGTERM, signal.SIGHUP])
def test_a_stop_signal_is_a_regular_end(bootstrap: str, sent: signal.Signals) -> None:
    command = [*WITH_HANGUPS, *KRAFT, "console", "--port", "0", "-b", bootstrap]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline().startswith(b"console of ")
        process.send_signal(sent)
        assert process.wait(PATIENCE) == 0
