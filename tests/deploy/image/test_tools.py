"""The image's tools. They run in this process, since the start of a process would cost more than a call."""

import argparse
import io
import re
import socket
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

import kraft
from cli.image.programs import TOOLS
from cli.image.tools.frame import ToolParser, client_settings
from cli.image.tools.java_text import java_double
from tests.deploy.image.image_files import ENTRY_POINT, Image, single_node
from tests.deploy.image.tool_calls import ALL_CALLS, SETTINGS, outcome, words_of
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
    variables |= {f"KAFKA_{key.upper().replace('.', '_')}": text for key, text in SETTINGS.items()}
    with image.serving(ENTRY_POINT, variables=variables):
        yield image, address


@pytest.mark.cluster
def test_the_tools_print_what_kafkas_tools_print(
    node: tuple[Image, str], capfd: pytest.CaptureFixture[str]
) -> None:
    image, address = node
    seen = []
    for each in ALL_CALLS:
        words = words_of(each, address)
        if each.stdin:
            done = image.run(*words, stdin=each.stdin)
            status = done.returncode
            output = done.stdout
        else:
            status = call(*words)
            output = capfd.readouterr().out
        seen.append(outcome(each, status, output))
    assert [each for each, expected in zip(seen, ALL_CALLS, strict=True) if each != expected] == []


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


@pytest.mark.cluster
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_an_active_group_shows_its_member_and_is_neither_reset_nor_deleted(
    protocol: str, node: tuple[Image, str], capsys: pytest.CaptureFixture[str]
) -> None:
    def printed(flags: str) -> list[list[str]]:
        words = ("--bootstrap-server", node[1], "--group", protocol, *flags.split())
        assert call("kafka-consumer-groups", *words) == 0
        return [line.split() for line in capsys.readouterr().out.strip().splitlines()]

    with kraft.sync.connect(node[1], client_id="shop") as client:
        topic = client.topic(f"of-{protocol}")
        topic.create(partitions=1)
        topic.send(b"first")
        with topic.read(group=protocol, group_protocol=protocol) as reader:
            eventually(lambda: reader.poll(1))
            reader.commit()
            topic.send(b"second")
            (offsets,) = printed("--describe")[1:]
            assert offsets[:6] + offsets[7:] == [
                protocol,
                topic.name,
                "0",
                "1",
                "2",
                "1",
                "/127.0.0.1",
                "shop",
            ]
            member = dict(zip(*printed("--describe --members --verbose"), strict=True))
            assert (member["CONSUMER-ID"], member["CURRENT-ASSIGNMENT"]) == (offsets[6], f"{topic.name}:0")
            assert member["TARGET-ASSIGNMENT"] == ("-" if protocol == "classic" else f"{topic.name}:0")
            assert printed("--reset-offsets --all-topics --to-earliest --execute")[0][0] == "Error:"
            assert printed("--delete")[0][0] == "Error:"
            assert printed("--describe")[1] == offsets


@pytest.mark.cluster
def test_acls_are_added_found_and_removed(
    node: tuple[Image, str], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def acls(flags: str, status: int = 0) -> str:
        assert call("kafka-acls", "--bootstrap-server", node[1], *flags.split()) == status
        return capsys.readouterr().out

    def operations(flags: str) -> list[str]:
        return re.findall(r"operation=(\w+)", acls(f"--list {flags}"))

    acls("--add --allow-principal User:amy --producer --consumer --idempotent --topic shop --group shop")
    assert operations("--topic shop") == ["CREATE", "DESCRIBE", "READ", "WRITE"]
    assert operations("--group shop --cluster") == ["IDEMPOTENT_WRITE", "READ"]
    denial = (
        "--deny-principal User:eve --operation DescribeConfigs --topic sh --resource-pattern-type prefixed"
    )
    resource = "ResourcePattern(resourceType=TOPIC, name=sh, patternType=PREFIXED)"
    entry = "(principal=User:eve, host=*, operation=DESCRIBE_CONFIGS, permissionType=DENY)"
    assert acls(f"--add {denial}") == f"Adding ACLs for resource `{resource}`: \n \t{entry}\n\n"
    assert acls(f"--add {denial}") == f"Acl (pattern={resource}, entry={entry}) already exists.\n"
    assert operations("--topic shoe --resource-pattern-type match") == ["DESCRIBE_CONFIGS"]
    acls("--add --allow-principal User:eve --group shop --operation Write", status=1)
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n"))
    acls(f"--remove {denial}")
    acls(f"--remove {denial}", status=1)  # the input has ended
    assert operations("--principal User:eve") == ["DESCRIBE_CONFIGS"]
    acls(f"--remove {denial} --force")
    acls("--remove --allow-principal User:amy --producer --topic shop --force")
    acls("--remove --cluster --group shop --force")
    assert operations("--principal User:amy --principal User:eve") == ["READ"]


@pytest.mark.cluster
def test_a_brokers_settings_are_described_with_the_clusters_defaults(
    node: tuple[Image, str], capsys: pytest.CaptureFixture[str]
) -> None:
    for flags in (
        "--alter --broker-defaults --add-config max.connections=900",
        "--describe --entity-type brokers",
    ):
        assert call("kafka-configs", "--bootstrap-server", node[1], *flags.split()) == 0
    of_broker, defaults = capsys.readouterr().out.split("Default configs for brokers in the cluster are:\n")
    assert "Dynamic configs for broker 1 are:\n" in of_broker
    assert "max.connections" not in of_broker
    assert "  max.connections=900 sensitive=false synonyms={DYNAMIC_DEFAULT_BROKER_CONFIG:" in defaults


@pytest.mark.cluster
@pytest.mark.parametrize("groups", ["--group saved", "--all-groups"])
def test_exported_offsets_can_be_restored(
    groups: str, node: tuple[Image, str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def reset(flags: str) -> str:
        assert (
            call("kafka-consumer-groups", "--bootstrap-server", node[1], "--reset-offsets", *flags.split())
            == 0
        )
        return capsys.readouterr().out

    with kraft.sync.connect(node[1]) as client:
        client.topic("saved").create(partitions=1, exist_ok=True)
        client.topic("saved").send(b"first")
    reset("--group saved --topic saved --to-offset 1 --execute")
    (tmp_path / "saved.csv").write_text(reset(f"{groups} --all-topics --to-current --export"))
    reset("--group saved --all-topics --to-earliest --execute")
    reset(f"{groups} --from-file {tmp_path}/saved.csv --execute")
    assert reset("--group saved --all-topics --to-current --export") == "saved,0,1\n\n"


@pytest.mark.parametrize(
    ("number", "text"), [(1024.0, "1024.0"), (1e7, "1.0E7"), (10485760.0, "1.048576E7"), (1e-4, "1.0E-4")]
)
def test_a_quota_is_printed_as_by_java(number: float, text: str) -> None:
    assert java_double(number) == text


def test_the_login_may_stand_in_the_jaas_file_of_java(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "jaas").write_text(
        'KafkaClient { a.PlainLoginModule required username="ann" password="x"; };'
    )
    monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={tmp_path}/jaas")
    options = argparse.Namespace(bootstrap_server="a:1", command_config=None)
    assert "sasl.username" not in client_settings(options)
    assert client_settings(options, {"security.protocol": "SASL_SSL"})["sasl.username"] == "ann"


def test_confluents_checks_pass_and_fail(tmp_path: Path) -> None:
    assert call("dub", "ensure", "PATH") == call("ub", "path", str(tmp_path), "writable") == 0
    assert call("dub", "ensure", "NO_SUCH_NAME") == call("dub", "path-wait", f"{tmp_path}/none", "0") == 1


def test_checks_fail_without_a_broker() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        port = str(closed.getsockname()[1])
        assert call("nc", "-zw", "1", "127.0.0.1", port) == 1
        assert call("kraft-ready", f"127.0.0.1:{port}") == 1
        assert call("kafka-broker-api-versions", "--bootstrap-server", f"127.0.0.1:{port}") == 1
        closed.listen()
        assert call("nc", "-z4n", "127.0.0.1", port) == call("dub", "wait", "127.0.0.1", port, "0") == 0
        assert call("nc", "-zn", "localhost", port) == 1


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("kafka-acls --list --zookeeper zookeeper:2181", "kraft acls"),
        ("kafka-topics --bootstrap-server a:1 --alter --topic t --delete-config a", "kraft topics"),
        (
            "kafka-console-producer --bootstrap-server a:1 --topic t --property parse.all=true",
            "kraft produce",
        ),
        ("kafka-console-consumer --bootstrap-server a:1 --topic t --formatter my.Own", "kraft consume"),
        ("kafka-cluster unregister-controller --bootstrap-server a:1", "kraft brokers"),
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
