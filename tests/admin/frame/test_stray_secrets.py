"""A secret that a space separates from its key is neither printed nor taken for a command."""

import asyncio
import io

import pytest

from cli.embedded import run
from cli.frame.connection import ConnectionOptions
from cli.frame.execution import execute
from cli.frame.invocation import Invocation
from cli.terminal.streams import Terminal
from kraft.admin.operations.errors import not_found
from tests.admin.frame.screen import seated


@pytest.fixture
def kraft(tmp_path, monkeypatch):
    """Runs a line without a cluster, and returns its status and output."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))

    def run_line(line):
        output = io.StringIO()
        return run(line.split(), Terminal(output, output, io.StringIO())), output.getvalue()

    return run_line


@pytest.mark.parametrize(
    "line",
    [
        "-X sasl.password= hunter2 context list",
        "-X key= hunter2 context list",
        "-X sasl.password= --hunter2 context list",
        "-X sasl.password hunter2 context list",
        "-X sasl.password=my hunter2 context list",
        "topics list -X sasl.password= --hunter2",
        "brokers describe -X sasl.password= hunter2",
        "brokers describe -X sasl.password hunter2",
        "brokers describe -Xssl_key_password= hunter2",
        "topics describe -X sasl.password= hunter2 --timeout 0",
        "consume -X basic.auth.user.info= ann:hunter2 --timeout 0",
        "context add -b localhost:1 -X sasl.password= hunter2\\'",
    ],
)
def test_a_stray_secret_is_refused_and_not_shown(kraft, line):
    status, output = kraft(line)
    assert "hunter2" not in output
    assert status == 2
    assert "no space after =" in output


@pytest.mark.parametrize(
    "line",
    [
        "-X sasl.password= context add local -b localhost:1",
        "-X sasl.password= --help",
        "context add -b localhost:1 -X sasl.password= local",
        "context add local -X sasl.password= -b localhost:1",
        "context add local -b localhost:1 -X sasl.password=",
        "context add -b localhost:1 -X ssl.endpoint.identification.algorithm= local",
    ],
)
def test_a_value_may_be_empty(kraft, line):
    status, output = kraft(line)
    assert status == 0, output


@pytest.mark.parametrize(
    "line",
    [
        "-X sasl.password= context alter missing",
        "context alter missing -X sasl.password=",
        "context alter -X sasl.password= --colour=red missing",
        "context alter -X sasl.password=hunter2 missing",
        "context alter -X ssl.endpoint.identification.algorithm= missing",
    ],
)
def test_an_error_is_shown_if_no_argument_may_be_a_secret(kraft, line):
    assert "'missing' does not exist" in kraft(line)[1]


@pytest.mark.parametrize(
    ("failure", "status"),
    [(not_found("topic", "hunter2", [], ""), 1), (asyncio.CancelledError(), 130), (BrokenPipeError(), 1)],
)
def test_a_hidden_failure_keeps_its_status_and_mentions_changes(failure, status):
    session = Invocation(seated(), ConnectionOptions())

    async def work():
        session.done("created hunter2")
        raise failure

    assert execute(session, "create hunter2", work, hides_details=True) == status
    (line,) = session.terminal.err.getvalue().splitlines()
    assert "hunter2" not in line
    assert "Done so far: 1 change." in line
