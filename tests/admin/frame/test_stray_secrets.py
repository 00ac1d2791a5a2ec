"""A secret that a space separates from its key is neither printed nor taken for a command."""

from __future__ import annotations

import io

import pytest

from cli.embedded import run
from cli.terminal.streams import Terminal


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
