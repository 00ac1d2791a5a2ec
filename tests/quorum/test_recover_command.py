"""`kraft-node recover` on a directory."""

import contextlib
import io
import socket

import pytest

from cli.embedded import run
from cli.terminal.streams import Terminal
from kraft.launch.children import reserve_port
from kraft.server.data_directories import locked_directories
from tests.admin.frame.screen import seated
from tests.admin.support import isolate
from tests.quorum.survivor import write_survivor


@pytest.fixture(autouse=True)
def isolated(monkeypatch, tmp_path):
    isolate(monkeypatch, tmp_path)


def recover(directory, *flags):
    terminal = Terminal(stdin=io.StringIO(), out=io.StringIO(), err=io.StringIO())
    with contextlib.redirect_stderr(terminal.err):
        status = run(["recover", f"--log-dirs={directory}", *flags], terminal)
    return status, terminal.out.getvalue() + terminal.err.getvalue()


def files(directory):
    return {
        path: path.read_bytes() for path in directory.rglob("*") if path.is_file() and path.name != ".lock"
    }


def test_the_preview_says_what_may_be_lost_and_only_execute_changes_files(tmp_path):
    data = tmp_path / "data"
    ports = [reserve_port() for _ in range(3)]
    write_survivor(data, ports)
    before = files(data)
    status, text = recover(data)
    assert (status, files(data)) == (0, before)
    for fact in ("term 3 at entry 4", "up to offset 1", f"voter 3 at 127.0.0.1:{ports[2]}", "May be lost"):
        assert fact in text
    assert recover(data, "--dry-run") == (0, text)
    assert recover(data, "--dry-run", "--execute")[0] == 2
    assert run(["recover", f"--log-dirs={data}", "--execute"], seated("n\n")) == 7
    assert files(data) == before
    status, text = recover(data, "--execute")
    assert (status, "Controller 1 is the only voter now" in text) == (0, True)
    assert "`kraft elect --unclean`" in text
    assert "`kraft brokers drain`" in text
    assert recover(data, "--execute") == (
        1,
        "error: Controller 1 is already the only voter, and its log is intact. Start the node.\n",
    )


def test_nothing_changes_while_a_controller_runs(tmp_path):
    data = tmp_path / "data"
    with socket.create_server(("127.0.0.1", 0)) as running:
        write_survivor(data, [reserve_port(), running.getsockname()[1], reserve_port()])
        before = files(data)
        assert "Stop controller 2, then add --execute" in recover(data)[1]
        status, text = recover(data, "--execute")
    assert (status, text.startswith("error: Controller 2 still answers")) == (1, True)
    with locked_directories([str(data)]):
        assert "in use by another process" in recover(data, "--execute")[1]
    assert files(data) == before


def test_a_wrong_directory_is_not_created(tmp_path):
    status, text = recover(tmp_path / "typo", "--execute")
    assert (status, "contains no node data" in text, (tmp_path / "typo").exists()) == (1, True, False)
