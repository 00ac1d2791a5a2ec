"""Contexts: their file, the choice of a cluster, and protection."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from cli.contexts.store import ClusterContext, contexts_path, editing_contexts, load_contexts
from cli.embedded import run
from cli.frame.connection import ConnectionOptions, choose_target
from kraft.admin.operations.errors import OperationError
from kraft.launch.children import reserve_port
from kraft.server.config.sources import from_environment
from tests.admin.frame.screen import seated
from tests.admin.support import CommandRunner, only_kraft

LOGIN = "-X security.protocol=SASL_PLAINTEXT -X sasl.username=ann -X sasl.password=hunter2"


def test_a_context_is_added_altered_used_and_deleted(offline_cli: CommandRunner) -> None:
    offline_cli(f"context add a -b 127.0.0.1:1 --colour red {LOGIN} -X client.id=x")
    assert "is already in use" in offline_cli("context add a -b 127.0.0.1:2", status=1).stderr
    offline_cli("context describe", status=1)
    assert "Did you mean 'a'?" in offline_cli("context use A", status=1).stderr
    offline_cli("context use a")
    offline_cli("context alter a -b 127.0.0.1:3 --unset client.id --ask-password", input=" new \n")
    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.username": "ann", "sasl.password": " new "}
    assert load_contexts().contexts == [ClusterContext("a", "127.0.0.1:3", settings, "red")]
    assert offline_cli("context describe -o name").stdout == "a\n"
    assert contexts_path().stat().st_mode & 0o777 == 0o600
    offline_cli("context delete a")
    assert (load_contexts().current, load_contexts().names) == (None, [])


def test_no_output_has_a_secret(offline_cli: CommandRunner) -> None:
    registry = "-X schema.registry.url=http://ann:hunter2@127.0.0.1:2 -X basic.auth.user.info=ann:hunter2"
    jaas = """-X 'sasl.jaas.config=PlainLoginModule required password="hunter2";'"""
    for line, status in (
        (f"add a -b 127.0.0.1:1 {LOGIN} {registry} {jaas} -o json", 0),
        ("list -o yaml", 0),
        ("describe a", 0),
        ("alter a -X sasl.pasword=hunter2", 2),
        ("alter a -X sasl.password:hunter2", 2),
        ("alter a -b ann:hunter2@127.0.0.1:1", 2),
        ("delete a -o json", 0),
    ):
        assert "hunter2" not in str(offline_cli(f"context {line}", status=status))


def test_concurrent_changes_are_all_kept(offline_cli: CommandRunner) -> None:
    def add(name: str) -> None:
        with editing_contexts() as stored:
            stored.put(ClusterContext(name, "127.0.0.1:1"))

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(add, "abcdefgh"))
    assert load_contexts().names == list("abcdefgh")


def test_the_cluster_comes_from_flags_then_variables_then_the_current_context(
    offline_cli: CommandRunner, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def chosen(**flags: object) -> tuple[int, object]:
        target, _ = choose_target(ConnectionOptions(**flags))
        return int(target.address.rpartition(":")[2]), target.settings.get("sasl.password")

    offline_cli(f"context add a -b 127.0.0.1:1 {LOGIN}")
    assert chosen() == (9092, None)
    offline_cli("context add b -b 127.0.0.1:2 --use")
    assert chosen() == (2, None)
    monkeypatch.setenv("KRAFT_BOOTSTRAP", "127.0.0.1:3")
    assert "KRAFT_BOOTSTRAP is set" in offline_cli("context use a").stderr
    assert chosen() == (3, None)
    monkeypatch.setenv("KRAFT_CONTEXT", "a")
    assert chosen(client_settings=["sasl_plain_password=other"]) == (1, "other")
    assert chosen(context="b") == (2, None)
    assert chosen(bootstrap_server="127.0.0.1:4") == (4, None)
    assert chosen(bootstrap_server="127.0.0.1:4", context="a") == (4, "hunter2")
    (tmp_path / "file").write_text("bootstrap.servers=127.0.0.1:5\nkey.serializer=Any\n")
    assert chosen(command_config=tmp_path / "file") == (5, None)


def test_a_node_ignores_the_variables_of_the_command_line() -> None:
    assert from_environment({"KRAFT_CONTEXT": "prod", "KRAFT_TIMEOUT": "5"}) == {}


def test_a_protected_cluster_needs_its_name_on_every_way(
    cli: CommandRunner, bootstrap: str, name: str
) -> None:
    first = bootstrap.partition(",")[0]
    second = f"localhost:{first.rpartition(':')[2]}"
    cli("context add prod --protected -b", first)
    cli("context add other -b", second)
    cli("--context prod topics create", name)
    for line in (
        "delete --context prod",
        "delete --context other --confirm other",
        f"alter -p 9 -b {second}",
        "truncate --execute",
    ):
        assert "--confirm prod" in cli(f"topics {line}", name, input="prod\n", status=7).stderr
    assert load_contexts().named("prod").cluster_id
    cli("topics truncate", name)
    cli("topics delete --confirm prod", name)


@only_kraft
def test_either_the_id_or_an_address_identifies_a_protected_cluster(
    cli: CommandRunner, bootstrap: str, name: str
) -> None:
    first, second, _ = bootstrap.split(",")
    cli("context add prod --protected -b", first)
    cli("topics create --context prod", name)
    for address, cluster_id, status in (
        ("127.0.0.1:1", load_contexts().named("prod").cluster_id, 7),
        (first.replace("127.0.0.1", "LocalHost"), None, 7),
        ("127.0.0.1:1", "another", 0),
    ):
        with editing_contexts() as stored:
            stored.put(ClusterContext("prod", address, protected=True, cluster_id=cluster_id))
        cli("topics delete", name, "-b", second, status=status)


@only_kraft
def test_a_person_is_asked_for_the_name(cli: CommandRunner, bootstrap: str, name: str) -> None:
    cli("context add prod --protected -b", bootstrap)
    cli("topics create", name)
    for typed, status in (("yes\n", 7), ("", 7), ("prod\n", 0)):
        terminal = seated(typed, ConnectionOptions(context="prod"))
        assert run(["topics", "delete", name], terminal) == status
        assert "prod (protected)" in terminal.err.getvalue()
        assert f"Type its name to delete {name} (0 records): " in terminal.err.getvalue()


@only_kraft
def test_a_damaged_file_is_kept_and_stops_destruction(cli: CommandRunner, bootstrap: str, name: str) -> None:
    cli("context add prod --protected -b", bootstrap)
    damaged = contexts_path().read_text().replace("protected", "protectd")
    contexts_path().write_text(damaged)
    cli("topics create", name)
    for line in (f"topics delete {name}", "context use --none"):
        assert str(contexts_path()) in cli(line, status=2).stderr
    assert contexts_path().read_text() == damaged


def test_a_cluster_that_is_down_can_be_protected(offline_cli: CommandRunner) -> None:
    assert (
        "by its address only"
        in offline_cli(f"context add prod --protected -b 127.0.0.1:{reserve_port()}").stderr
    )


@only_kraft
def test_a_leading_flag_is_never_dropped_for_the_default_cluster(cli: CommandRunner, name: str) -> None:
    cli("topics create", name)
    for words in ("-- topics delete", "topics -- delete"):
        cli(f"-b 127.0.0.1:{reserve_port()} {words}", name, status=2)
    cli("topics delete", name)


def test_the_address_in_a_file_does_not_redirect_a_named_context(
    offline_cli: CommandRunner, tmp_path: Path
) -> None:
    file = tmp_path / "client.properties"
    file.write_text("bootstrap.servers=127.0.0.1:2\nclient.id=x\n")
    offline_cli(f"context add staging -b 127.0.0.1:1 {LOGIN}")
    target, _ = choose_target(ConnectionOptions(context="staging", command_config=file))
    assert (target.address, target.settings["client.id"]) == ("127.0.0.1:1", "x")
    offline_cli("context alter staging --command-config", file)
    assert load_contexts().named("staging").address == "127.0.0.1:1"


@only_kraft
def test_only_its_owner_moves_a_protection_to_another_cluster(cli: CommandRunner, bootstrap: str) -> None:
    for moving in ("--protected", f"-b {bootstrap.partition(',')[0]}"):
        with editing_contexts() as stored:
            stored.put(ClusterContext("prod", bootstrap, protected=True, cluster_id="first"))
        assert "kraft context alter prod --protected" in cli("topics list --context prod").stderr
        cli("context alter prod --colour red")
        assert load_contexts().named("prod").cluster_id == "first"
        cli(f"context alter prod {moving}")
        assert not cli("topics list --context prod").stderr


def test_a_new_address_that_is_down_keeps_the_protected_id(offline_cli: CommandRunner) -> None:
    with editing_contexts() as stored:
        stored.put(ClusterContext("prod", "127.0.0.1:1", protected=True, cluster_id="first"))
    offline_cli(f"context alter prod -b 127.0.0.1:{reserve_port()}")
    assert load_contexts().named("prod").cluster_id == "first"


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("# staging\nspring.kafka.bootstrap-servers=127.0.0.1:2\n", ":2: spring.kafka.bootstrap-servers"),
        ("client.id=a\nKAFKA_BROKERS=127.0.0.1:2\n", "looks like an address"),
        ("client.id=a\nkafka.url=127.0.0.1:2222\n", "looks like an address"),
        ("client.id=a\nbootstrap.servers=\n", "has no value"),
        ('{\n  "bootstrap.servers": "127.0.0.1:2"\n}', ":2: the line looks like an address"),
        ("bootstrap.servers=127.0.0.1:2\npassword=hunter2\n", "looks like a login"),
        ("bootstrap.servers=127.0.0.1:2\nsecurity-protocol=SSL\n", "looks like a protocol"),
        ("", "has no setting"),
        ("acks=all\n", "has no setting"),
    ],
)
def test_a_file_that_is_not_understood_chooses_no_other_cluster(text, reason, tmp_path: Path) -> None:
    (file := tmp_path / "staging.properties").write_text(text)
    with pytest.raises(OperationError, match=reason) as caught:
        ConnectionOptions(command_config=file).given_settings()
    assert "hunter2" not in str(caught.value)


def test_the_other_settings_of_an_application_are_ignored(tmp_path: Path) -> None:
    own = {"bootstrap.servers": "127.0.0.1:2", "security.protocol": "SSL"}
    others = {
        "producer.bootstrap.servers": "127.0.0.1:2",
        "spring.datasource.password": "x",
        "server.ssl.enabled": "true",
        "redis": "127.0.0.1:6379",
    }
    file = tmp_path / "application.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in (own | others).items()))
    assert ConnectionOptions(command_config=file).given_settings() == own
