"""`kraft-node dev --apply FILE -- COMMAND` prepares a cluster, runs the command, and leaves nothing."""

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from cli.dev import DevOptions, run_dev
from cli.dev.environment import command_environment
from cli.embedded import run
from cli.terminal.streams import Terminal
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from kraft.system.batch_files import command_line, with_extension
from tests.cli.dev_process import KRAFT, pids_in
from tests.waiting import PATIENCE, eventually

RESOURCES = """\
configs:
  cluster: {log.retention.ms: 1h}
topics:
  orders: {partitions: 3}
schemas:
  orders-value: {schema: '"string"'}
users:
  shop: {password_env: PASSWORD_SHOP}
acls:
  - {principal: shop, topic: orders, operations: [producer]}
"""
APPLICATION = """\
import base64, json, os, ssl, sys, urllib.request, kraft

variable = os.environ.__getitem__
login = dict(
    security_protocol=variable("KAFKA_SECURITY_PROTOCOL"),
    sasl_mechanism=variable("KAFKA_SASL_MECHANISM"),
    ssl_truststore_location=variable("KAFKA_SSL_CA_LOCATION"),
    sasl_username="shop",
    sasl_password=variable("PASSWORD_SHOP"),
)
offsets = []
for servers in (None, variable("KAFKA_CONTAINER_BOOTSTRAP_SERVERS")):
    with kraft.sync.connect(servers, **login) as client:
        offsets.append(client.topic("orders").send(b"tea", partition=2).offset)
admin = base64.b64encode(f"{variable('KAFKA_SASL_USERNAME')}:{variable('KAFKA_SASL_PASSWORD')}".encode())
tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=login["ssl_truststore_location"]))
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
opener.addheaders = [("Authorization", f"Basic {admin.decode()}")]
urls = variable("SCHEMA_REGISTRY_URL"), variable("KAFKA_CONTAINER_SCHEMA_REGISTRY_URL")
subjects = [json.load(opener.open(f"{url}/subjects")) for url in urls]
print(json.dumps([offsets, subjects, sys.stdin.read(), sys.argv[1:]]))
sys.exit(7)
"""
COUNT_SIGNALS = """\
import signal, sys

awaited = {signal.SIGINT, signal.SIGUSR1, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
print("waiting", flush=True)
while (number := signal.sigwait(awaited)) != signal.SIGTERM:
    print(signal.Signals(number).name, flush=True)
signal.pthread_sigmask(signal.SIG_UNBLOCK, awaited)
signal.raise_signal(signal.SIGTERM)
"""


def start_dev(folder: Path, *words: str) -> subprocess.Popen[str]:
    """A `dev` that leads a process group, and has its temporary directory in `folder`."""
    return subprocess.Popen(
        [*KRAFT, "dev", "--port", "0", *words],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        cwd=folder,
        env={**os.environ, "TMPDIR": str(folder), "PASSWORD_SHOP": "s3cret"},
        start_new_session=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # the tests may run as a job
    )


def assert_nothing_is_left(folder: Path, report: str) -> None:
    assert not list(folder.glob("kraft-dev-*"))
    assert pids_in([report])
    for pid in pids_in([report]):
        with pytest.raises(ProcessLookupError):
            os.kill(pid, 0)


@pytest.mark.cluster
@pytest.mark.linux
def test_the_command_finds_its_resources_and_has_the_streams_and_the_status(tmp_path: Path) -> None:
    """127.0.0.2 stands for the address that containers use: a port on 127.0.0.1 is not reached there."""
    (tmp_path / "cluster.yaml").write_text(RESOURCES)
    flags = ["--secure", "--apply", "cluster.yaml", "--container-host", "127.0.0.2"]
    with start_dev(tmp_path, *flags, "--", sys.executable, "-c", APPLICATION, "--port", "--", "a b") as dev:
        output, report = dev.communicate("typed", timeout=PATIENCE)
    assert dev.returncode == 7, report
    assert json.loads(output) == [[0, 1], [["orders-value"]] * 2, "typed", ["--port", "--", "a b"]]
    assert "applied: created 1 topic, created 1 subject, created 1 user" in report
    assert_nothing_is_left(tmp_path, report)


@pytest.mark.cluster
def test_the_command_gets_each_signal_once(tmp_path: Path) -> None:
    """A terminal signals the whole group. SIGUSR1 follows each SIGINT through `dev`, as a marker."""
    with start_dev(tmp_path, "--", sys.executable, "-c", COUNT_SIGNALS) as dev:
        try:
            assert dev.stdout.readline() == "waiting\n"
            dev.send_signal(signal.SIGUSR1)
            assert dev.stdout.readline() == "SIGUSR1\n"
            for send in (os.killpg, os.kill, os.killpg):
                send(dev.pid, signal.SIGINT)
                assert dev.stdout.readline() == "SIGINT\n"
                dev.send_signal(signal.SIGUSR1)
                assert dev.stdout.readline() == "SIGUSR1\n"
        finally:
            dev.terminate()
        output, report = dev.communicate(timeout=PATIENCE)
    assert (dev.returncode, output) == (128 + signal.SIGTERM, "")
    assert_nothing_is_left(tmp_path, report)


@pytest.mark.cluster
@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, 143), (signal.SIGINT, -signal.SIGINT)])
def test_a_signal_during_the_start_is_a_failure(tmp_path: Path, number: signal.Signals, status: int) -> None:
    with start_dev(tmp_path, "--", "touch", "ran") as dev:
        eventually(lambda: list(tmp_path.glob("kraft-dev-*/*.log")))
        dev.send_signal(number)
        dev.communicate(timeout=PATIENCE)
    assert dev.returncode == status
    assert not list(tmp_path.iterdir())


@pytest.mark.cluster
@pytest.mark.long
def test_a_file_that_would_delete_kept_records_stops_the_start(tmp_path: Path) -> None:
    def apply(topic: str, *command: str) -> tuple[int, str]:
        (tmp_path / "cluster.yaml").write_text(f"topics: {{orders: {topic}}}")
        with start_dev(tmp_path, "--data-dir", "data", "--apply", "cluster.yaml", "--", *command) as dev:
            printed = "".join(dev.communicate(timeout=PATIENCE))
        return dev.returncode, printed

    assert apply("{}", *KRAFT, "produce", "orders", "tea", "--timestamp", "1d ago")[0] == 0
    status, printed = apply("{configs: {retention.ms: 1h}}", "touch", "ran")
    assert status == 1
    assert "confirm the change with `kraft apply`" in printed
    assert not (tmp_path / "ran").exists()
    status, printed = apply("{}", *KRAFT, "consume", "orders", "--exit")
    assert (status, printed.split()[0]) == (0, "tea")
    assert "applied: the cluster matches the files" in printed


@pytest.mark.parametrize(
    ("text", "is_secure", "expected"),
    [
        ("topics: {a: {replication_factor: 2}, b: {replication_factor: 3}}", False, "Add --brokers 3."),
        ("acls: [{principal: shop, topic: a, operations: [read]}]", False, "Add --secure."),
        ("users: {admin: {password_env: PASSWORD}}", True, "Rename the user"),
        ("topics: {a: {partition: 1}}", False, "partition"),
    ],
)
def test_a_file_that_does_not_fit_is_refused_before_the_start(
    text: str, is_secure: bool, expected: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(text)
    assert run_dev(DevOptions(1, 1, tmp_path / "data", 0, (), is_secure, files=(file,))) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert re.match(rf"error: --apply: {re.escape(str(file))}:1: .*{expected}", line)
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize(
    ("words", "status", "expected"),
    [
        (["npm", "test"], 2, "must follow --"),
        (["3", "--", "true"], 2, "must follow --"),
        (["--"], 2, "No command follows --"),
        (["--", "./no-such-program"], 127, "cannot run ./no-such-program: no such program"),
        (["--", __file__], 126, "not executable"),
        (["--container-host", "0.0.0.0"], 2, "such as host.docker.internal"),
        (["--container-host", "host:9092"], 2, "such as host.docker.internal"),
        (["--container-host", "host", "--set", "advertised.listeners=A://b:1"], 2, "Remove one of them"),
    ],
)
def test_a_wrong_command_line_is_refused_before_the_start(
    words: list[str], status: int, expected: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["dev", "--port", "0", *words], Terminal(sys.stdout, sys.stderr, sys.stdin)) == status
    (line,) = capsys.readouterr().err.splitlines()
    assert expected in line


@pytest.mark.parametrize(
    ("first_line", "expected"),
    [
        (b"#!/bin/sh\r\n", "its first line ends with CRLF, as on Windows. Convert its line ends to LF"),
        (b"#!/usr/bin/env bash\r\n", "its first line ends with CRLF"),
        (b"#! /no/such/shell -e\n", "its interpreter /no/such/shell does not exist"),
    ],
)
def test_a_script_that_cannot_start_is_refused_before_the_start(
    first_line: bytes, expected: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    script = tmp_path / "script"
    script.write_bytes(first_line + b"true\n")
    script.chmod(0o755)
    assert run_dev(DevOptions(1, 1, tmp_path / "data", 0, (), command=(str(script),))) == 126
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith(f"error: cannot run {script}: {expected}")
    assert not (tmp_path / "data").exists()


@pytest.mark.cluster
def test_an_interpreter_with_options_may_accept_crlf(tmp_path: Path) -> None:
    (tmp_path / "script").write_bytes(b"#!/usr/bin/env -S sh\r\nexit 7\n")
    (tmp_path / "script").chmod(0o755)
    with start_dev(tmp_path, "--", "./script") as dev:
        _, report = dev.communicate(timeout=PATIENCE)
    assert dev.returncode == 7, report
    assert report.startswith("warning: ./script: its first line ends with CRLF")


@pytest.mark.cluster
def test_the_command_runs_as_under_env(tmp_path: Path) -> None:
    """A script without `#!` inherits ignored signals, and a stderr whose reader has gone."""
    script = tmp_path / "script"
    script.write_text('kill -INT $$; kill -QUIT $$; echo "$1"; (echo lost >&2); echo $?; exit 3\n')
    script.chmod(0o755)
    reader, writer = os.pipe()
    os.close(reader)

    def outcome(*wrapper: str) -> tuple[int, str]:
        words = ["sh", "-c", 'trap "" INT QUIT; unset PYTHONUNBUFFERED; exec "$@"', "-", *wrapper]
        done = subprocess.run(
            [*words, script, "a b"], stdout=subprocess.PIPE, stderr=writer, text=True, timeout=PATIENCE
        )
        return done.returncode, done.stdout

    try:
        assert outcome(*KRAFT, "dev", "--port", "0", "--") == outcome("env") == (3, "a b\n141\n")
    finally:
        os.close(writer)


def test_windows_runs_the_batch_file_beside_a_shell_script(tmp_path: Path) -> None:
    for name in ("gradlew", "gradlew.bat"):
        (tmp_path / name).touch()
    for name in ("./gradlew", "gradlew.bat"):
        assert with_extension(f"{tmp_path}/{name}", [".exe", ".bat"]) == str(tmp_path / "gradlew.bat")
    assert with_extension(f"{tmp_path}/npm", [".exe", ".bat"]) is None


def test_the_arguments_of_a_batch_file_are_no_syntax_for_cmd() -> None:
    words = ["test", "a&b|c", '"&', "%PATH%", "a b\\", ""]
    expected = r'''npm.CMD test "a&b|c" """&" "%%cd:~,%PATH%%cd:~,%" "a b\\" ""'''
    assert command_line("npm.CMD", words) == expected
    assert command_line("go.exe", words) == subprocess.list2cmdline(["go.exe", *words])
    with pytest.raises(OSError, match="line break"):
        command_line("npm.cmd", ["a\nb"])


def test_no_inherited_variable_leads_to_another_cluster(tmp_path: Path) -> None:
    names = ("KRAFT_CONTEXT", "KAFKA_BROKERS", "SCHEMA_REGISTRY_URL", "KAFKA_SASL_PASSWORD")
    inherited = {"EDITOR": "vi", **dict.fromkeys(names, "production")}
    environment = command_environment(inherited, LocalCluster(plan_cluster(1, 2, tmp_path, 9092)))
    assert "production" not in environment.values()
    assert environment["EDITOR"] == "vi"
    assert environment["KRAFT_BOOTSTRAP"] == environment["KAFKA_BROKERS"] == "127.0.0.1:9092,127.0.0.1:9093"
