"""The image's tools. They run in this process, since the start of a process would cost more than a call."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

from cli.image.programs import TOOLS
from cli.image.tools.frame import ToolParser
from tests.deploy.image.image_files import ENTRY_POINT, Image, single_node
from tests.deploy.image.tool_calls import CALLS, normalized, words_of
from tests.waiting import eventually

pytestmark = pytest.mark.linux


def call(tool: str, *arguments: str) -> int:
    try:
        return import_module(f"cli.image.tools.{TOOLS[tool]}").main(list(arguments))
    except SystemExit as ended:
        return int(ended.code or 0)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Image, str]]:
    image = Image(tmp_path_factory.mktemp("image"))
    address, variables = single_node()
    with image.serving(ENTRY_POINT, variables=variables):
        yield image, address


@pytest.mark.cluster
def test_the_tools_print_what_kafkas_tools_print(
    node: tuple[Image, str], capfd: pytest.CaptureFixture[str]
) -> None:
    image, address = node
    for each in CALLS:
        words = words_of(each, address)
        if each.stdin:
            done = image.run(*words, stdin=each.stdin)
            status, output = done.returncode, done.stdout
        else:
            status, output = call(*words), capfd.readouterr().out
        assert (each.line, status, normalized(output)) == (each.line, each.status, each.output)


@pytest.mark.cluster
def test_cub_waits_for_the_number_of_brokers(
    node: tuple[Image, str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert call("cub", "kafka-ready", "-b", f"PLAINTEXT://{node[1]}", "1", "100") == 0
    assert call("cub", "kafka-ready", "-b", node[1], "2", "0") == 1
    assert "Expected 2 brokers but found only 1" in capsys.readouterr().err


@pytest.mark.cluster
def test_the_health_check_finds_a_listener_on_the_containers_own_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    variables = {name: text.replace("127.0.0.1", "127.0.0.2") for name, text in single_node()[1].items()}
    port = variables["KAFKA_CONTROLLER_QUORUM_VOTERS"].rpartition(":")[2]
    with Image(tmp_path).serving(ENTRY_POINT, variables=variables):
        eventually(lambda: call("kraft-ready", f"127.0.0.2:{port}") == 0)
        assert call("kraft-ready", f"127.0.0.1:{port}") == 1
        monkeypatch.setattr(socket, "gethostname", lambda: "127.0.0.2")
        eventually(lambda: call("kraft-ready", port) == 0)


def test_checks_fail_without_a_broker() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        port = str(closed.getsockname()[1])
        assert call("nc", "-zw", "1", "127.0.0.1", port) == 1
        assert call("kraft-ready", f"127.0.0.1:{port}") == 1
        assert call("kafka-broker-api-versions", "--bootstrap-server", f"127.0.0.1:{port}") == 1
        closed.listen()
        assert call("nc", "-z", "127.0.0.1", port) == 0


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("kafka-topics --list --zookeeper zookeeper:2181", "kraft topics"),
        ("kafka-topics --bootstrap-server a:1 --describe --under-replicated-partitions", "kraft topics"),
        (
            "kafka-console-producer --bootstrap-server a:1 --topic t --property parse.headers=true",
            "kraft produce",
        ),
        ("kafka-console-consumer --bootstrap-server a:1 --topic t --partition 0", "kraft consume"),
        ("kafka-cluster unregister --bootstrap-server a:1", "kraft brokers"),
        ("kafka-storage info", "kraft-node format"),
    ],
)
def test_another_flag_names_the_command_to_use(
    line: str, command: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call(*line.split()) == 1
    (said,) = capsys.readouterr().err.splitlines()
    assert said.endswith(f"use `{command}`.")


@pytest.mark.cluster
@pytest.mark.parametrize(
    "flags", ["--partitions -1", "--replication-factor -1", "--if-exists", "--config retention.ms=7d"]
)
def test_a_creation_that_kafka_refuses_is_refused(flags: str, node: tuple[Image, str]) -> None:
    assert (
        call("kafka-topics", "--bootstrap-server", node[1], "--create", "--topic", "x", *flags.split()) == 1
    )


def test_a_value_is_not_taken_for_a_flag() -> None:
    parser = ToolParser("kafka-topics", "kraft topics")
    parser.add_argument("--topic")
    assert parser.read(["-topic", "h"]).topic == "h"
