"""What cannot be tested is refused in one line, and no end of the command leaves a process behind."""

import os
import signal
import socket
import subprocess
import sys

import pytest

from chaos.__main__ import app as own_commands
from cli.chaos_group import add_commands, chaos_group
from kraft.process.usage import invoke
from tests.chaos_app.command import BILLING, chaos_app, command_line, write_orders
from tests.waiting import eventually

WITH_TLS = """
import os, socket, ssl
host, port = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")[0].split(":")
ssl.create_default_context().wrap_socket(socket.create_connection((host, port)), server_hostname=host)
"""


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        (BILLING, "no program is named"),
        ("--output invoices -- true", "Add --input TOPIC=FILE."),
        ("--input orders=orders.jsonl -- true", "Add --output TOPIC, or --check COMMAND."),
        ("--input orders.jsonl --output invoices -- true", "not of the form TOPIC=FILE"),
        ("--input orders=none.jsonl --output invoices -- true", "there is no such file"),
        ("--input orders=orders.jsonl --output orders -- true", "orders has two roles"),
        (f"{BILLING} --fault zombi -- true", "Did you mean 'zombie'?"),
        (f"{BILLING} --timeout soon -- true", "soon"),
    ],
)
def test_a_mistake_in_the_command_line(line, complaint, tmp_path, monkeypatch, capsys):
    write_orders(tmp_path)
    monkeypatch.chdir(tmp_path)
    assert invoke(chaos_group(), "kraft chaos", ["app", *line.split()]) == 2
    (error,) = capsys.readouterr().err.splitlines()
    assert complaint in error


@pytest.mark.parametrize("verb", ["app", "check", "demo", "mutants", "run", "search", "sim"])
def test_each_help_has_the_style_of_the_other_commands(verb, capsys):
    group = chaos_group()
    add_commands(group, own_commands)
    assert invoke(group, "kraft chaos", [verb, "--help"]) == 0
    text = capsys.readouterr().out
    assert text.startswith(f"Usage: kraft chaos {verb} ")
    assert f"kraft chaos {verb}" in text.partition("Examples:")[2]
    assert "<bool>" not in text


@pytest.mark.cluster
def test_a_taken_port_is_refused_since_the_program_might_use_that_server(tmp_path):
    write_orders(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as server:
        done = chaos_app(tmp_path, f"{BILLING} --port {server.getsockname()[1]}", "true")
    assert done.returncode == 2
    assert "add --port 0" in done.stderr


@pytest.mark.cluster
@pytest.mark.long
@pytest.mark.parametrize(
    ("flags", "code", "complaint"),
    [
        ("", WITH_TLS, "the program uses TLS"),
        ("--timeout 5s", "import signal; signal.pause()", "the program has not connected"),
        ("", "raise SystemExit('no password')", "has ended (status 1) before it connected: no password."),
        ("--reset 'echo no table >&2; exit 4'", "", "--reset has failed (status 4): no table."),
    ],
    ids=["tls", "silent", "ends", "reset"],
)
def test_a_program_that_cannot_be_tested(flags, code, complaint, tmp_path):
    write_orders(tmp_path)
    done = chaos_app(tmp_path, f"{BILLING} {flags}", sys.executable, "-c", code)
    assert done.returncode == 2
    (error,) = done.stderr.splitlines()
    assert complaint in error


@pytest.mark.cluster
@pytest.mark.linux
@pytest.mark.parametrize("number", [signal.SIGINT, pytest.param(signal.SIGKILL, marks=pytest.mark.long)])
def test_a_signal_leaves_no_process_behind(number, tmp_path):
    write_orders(tmp_path)
    line = command_line(BILLING, "sh", "-c", "trap '' TERM; tail -f /dev/null & touch started; wait")
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(line, cwd=tmp_path, env=environment, stderr=subprocess.PIPE, text=True) as command:
        eventually((tmp_path / "started").exists)
        command.send_signal(number)
        errors = command.communicate()[1]
    eventually(lambda: processes_in(tmp_path), lambda left: not left)
    if number == signal.SIGINT:
        assert (command.returncode, errors) == (130, "interrupted: the program and the cluster are stopped\n")
        assert list(tmp_path.glob("kraft-chaos-*")) == []


def processes_in(directory):
    """The processes that work in this directory."""
    found = []
    for name in filter(str.isdigit, os.listdir("/proc")):
        try:
            if os.readlink(f"/proc/{name}/cwd") == str(directory):
                found.append(name)
        except OSError:
            continue
    return found
