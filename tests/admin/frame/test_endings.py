"""Ctrl-C, a closed pipe and a failure end a command with at most one line."""

import asyncio
import os
import pty
import signal
import socket
import subprocess
import sys

import pytest

from cli.embedded import run
from cli.frame.connection import ConnectionOptions
from cli.frame.execution import execute
from cli.frame.invocation import Invocation
from kafkawire.errors import ErrorCode, KafkaError
from tests.admin.frame.screen import seated
from tests.admin.support import CommandRunner, only_kraft
from tests.waiting import PATIENCE

KRAFT = (sys.executable, "-m", "kraft")
# A test run in the background inherits an ignored SIGINT.
INTERRUPTIBLE = (
    sys.executable,
    "-c",
    "import signal, kraft.__main__ as program; signal.signal(2, signal.default_int_handler); program.main()",
)


@pytest.mark.parametrize(
    ("failure", "status"),
    [
        (None, 130),
        (BrokenPipeError(), 1),
        (KafkaError(ErrorCode.POLICY_VIOLATION, "two\nlines \x1b]0;title\a"), 1),
        (KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED), 5),
        (KafkaError(ErrorCode.UNSUPPORTED_VERSION), 6),
    ],
)
def test_an_early_end_says_what_was_done(failure: Exception | None, status: int) -> None:
    session = Invocation(seated(), ConnectionOptions())

    async def work() -> None:
        session.done("created b")
        for count in (1, 2):
            session.done(f"copied {count}", key="copy")
        if failure:
            raise failure
        session.terminal.interrupt()
        await asyncio.Event().wait()

    assert execute(session, "copy", work) == status
    (line,) = session.terminal.err.getvalue().splitlines()
    assert line.endswith("Done so far: created b; copied 2.")
    assert line.isprintable()


def test_a_progress_bar_leaves_the_cursor_visible(
    offline_cli: CommandRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TERM", "xterm")
    session = Invocation(seated(), ConnectionOptions())
    with session.progress("[/copying]", unit="bytes") as bar:
        bar.update(1024, 4096)
        meanwhile = session.terminal.err.getvalue()
    assert meanwhile.rindex("\x1b[?25h") > meanwhile.rindex("\x1b[?25l")
    assert "1.0 KiB of 4.0 KiB" in session.terminal.err.getvalue()


@pytest.mark.parametrize(
    ("line", "status"), [("topics list -h", 0), ("topics", 2), ("topcs", 2), ("--version", 0)]
)
def test_an_embedded_command_leaves_the_standard_streams_alone(
    capsys: pytest.CaptureFixture[str], line: str, status: int
) -> None:
    terminal = seated()
    assert run(line.split(), terminal) == status
    assert terminal.out.getvalue() + terminal.err.getvalue()
    assert capsys.readouterr() == ("", "")


@pytest.mark.cluster
def test_a_reader_that_has_enough_is_no_mistake(
    offline_cli: CommandRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    read_end, write_end = os.pipe()
    os.close(read_end)
    with open(write_end, "wb") as pipe:
        ended = subprocess.run(
            [*KRAFT, "context", "list", "-o", "json"], stdout=pipe, stderr=subprocess.PIPE, check=False
        )
    assert (ended.stderr, ended.returncode) == (b"", 1)


@pytest.mark.cluster
@pytest.mark.long
def test_ctrl_c_while_connecting(offline_cli: CommandRunner) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(PATIENCE)
        words = f"topics create t --timeout {PATIENCE} -b 127.0.0.1:{silent.getsockname()[1]}".split()
        with (
            subprocess.Popen([*INTERRUPTIBLE, *words], stderr=subprocess.PIPE) as process,
            silent.accept()[0],
        ):
            process.send_signal(signal.SIGINT)
            assert process.stderr.read() == b"interrupted: create topic 't'. Nothing was changed.\n"
    assert process.returncode == 130


@only_kraft
@pytest.mark.long
def test_ctrl_c_at_the_question_keeps_the_topic(cli: CommandRunner, bootstrap: str, name: str) -> None:
    cli("context add prod --protected -b", bootstrap)
    cli("topics create", name)
    keyboard, stdin = pty.openpty()
    with (
        subprocess.Popen(
            [*INTERRUPTIBLE, "topics", "delete", name], stdin=stdin, stderr=subprocess.PIPE
        ) as process,
        open(keyboard, "wb", buffering=0) as keys,
        open(stdin, "rb"),
    ):
        assert process.stderr.read(4) == b"prod"
        process.send_signal(signal.SIGINT)
        keys.write(b"prod\n")
        assert process.wait(PATIENCE) == 7
    cli("topics describe", name)


SILENT_NAMESERVER = """
import socket, threading, kraft.__main__ as program
socket.getaddrinfo = lambda *_: threading.Event().wait()
program.main()
"""


@pytest.mark.cluster
def test_a_command_does_not_wait_for_an_abandoned_name_lookup(offline_cli: CommandRunner) -> None:
    command = [sys.executable, "-c", SILENT_NAMESERVER, "cluster", "-b", "gone.invalid:1", "--timeout", "0.1"]
    ended = subprocess.run(command, capture_output=True, text=True, check=False, timeout=PATIENCE)
    assert "no broker answers at gone.invalid:1: timed out" in ended.stderr
    assert ended.returncode == 1
