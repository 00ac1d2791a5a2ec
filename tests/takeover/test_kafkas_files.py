"""Whose a directory is, and how Kafka's `meta.properties` and `server.properties` are read."""

import io
import re
import tarfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from cli.directory_owner import Owner, owner_of
from cli.embedded import run
from cli.terminal.streams import Terminal
from kraft.server.config import ConfigError
from kraft.server.data_directories import FormatError, claim_directories
from kraft.server.quorum.commands import NO_OP
from kraft.server.quorum.storage.journal import Append
from kraft.server.quorum.storage.stored import QuorumStore
from logstore.checkpoints import parse_meta_properties
from logstore.disk.storage import LocalStorage
from tests.formats.test_formats import SAMPLES
from tests.takeover.kafka_files import ONE_NODE, assert_refused, command, config_of, digests, unpack


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return unpack(ONE_NODE, tmp_path)[0]


def edit_identity(directory: Path, edit: Callable[[str], str]) -> None:
    path = directory / "meta.properties"
    path.write_text(edit(path.read_text()))


def as_a_node_writes_it(text: str) -> str:
    return "".join(sorted(line for line in text.splitlines(keepends=True) if not line.startswith("#")))


@pytest.mark.parametrize("sample", SAMPLES, ids=lambda path: path.name.removesuffix(".tar.xz"))
def test_the_directories_of_every_release_are_a_nodes(sample: Path, tmp_path: Path) -> None:
    with tarfile.open(sample) as packed:
        packed.extractall(tmp_path, filter="fully_trusted")
    directories = [each.parent for each in tmp_path.rglob("meta.properties")]
    assert len(directories) >= 3
    assert {owner_of(str(each)) for each in directories} == {Owner.NODE}


def test_a_controller_that_was_killed_in_its_first_start_is_not_kafka(tmp_path: Path) -> None:
    claim_directories(LocalStorage(), config_of(tmp_path, "node.id=1", is_asked=False))
    (tmp_path / "__cluster_metadata-0").mkdir()
    (tmp_path / f"__cluster_metadata-0/{0:020}.log").touch()
    assert owner_of(str(tmp_path)) is None


@pytest.mark.parametrize("comment", ["", "#\n"], ids=["formatted by a node", "formatted by Kafka"])
def test_a_controller_that_has_never_voted_keeps_its_directory(comment: str, tmp_path: Path) -> None:
    claim_directories(LocalStorage(), config_of(tmp_path, "node.id=1", is_asked=False))
    edit_identity(tmp_path, lambda text: comment + text)
    with closing(QuorumStore.open(LocalStorage(), str(tmp_path), max_entry_bytes=1000, now_ms=0)) as store:
        store.apply([Append([(NO_OP, 1, 0)])])
    assert owner_of(str(tmp_path)) is Owner.NODE


@pytest.mark.parametrize(
    "spoil",
    [
        lambda it: edit_identity(it, as_a_node_writes_it),
        lambda it: edit_identity(it, lambda _: ""),
        lambda it: (it / "meta.properties").unlink(),
        lambda it: [each.write_text(each.read_text() + "\n") for each in it.glob("*/partition.metadata")],
    ],
    ids=["scripted", "emptied", "removed", "edited topic ids"],
)
def test_logs_without_a_mark_are_never_changed_without_the_flag(spoil, directory: Path) -> None:
    spoil(directory)
    before = digests(directory, with_own=True)
    with pytest.raises(FormatError, match="holds the data of Apache Kafka"):
        config_of(directory, "node.id=1", is_asked=False)
    words = ["format", f"--set=log.dirs={directory}", "--set=node.id=1", "--ignore-formatted"]
    run(words, Terminal(io.StringIO(), io.StringIO(), io.StringIO()))
    assert digests(directory, with_own=True) == before


@pytest.mark.parametrize(
    "edit",
    [as_a_node_writes_it, lambda text: text.replace("=", " : "), lambda text: text.replace("\n", "\r\n")],
)
def test_the_identity_is_a_properties_file(edit: Callable[[str], str], directory: Path) -> None:
    edit_identity(directory, edit)
    status, output = command("check", [directory])
    assert (status, ", node 1" in output) == (0, True), output


@pytest.mark.parametrize(
    ("given", "stored", "served"),
    [
        ("MkU3OEVBNTcwNTJENDM2Qk", "MkU3OEVBNTcwNTJENDM2Qg", "MkU3OEVBNTcwNTJENDM2Qg"),
        ("ciWo7IWazngRchmPES6q5A==", "ciWo7IWazngRchmPES6q5A", "ciWo7IWazngRchmPES6q5A"),
        ("ciWo7IWazngRchmPES6q5A==", r"ciWo7IWazngRchmPES6q5A\=\=", "ciWo7IWazngRchmPES6q5A=="),
        ("eu:prod", r"eu\:prod", "eu:prod"),
    ],
)
def test_a_cluster_id_counts_in_each_spelling(given: str, stored: str, served: str, directory: Path) -> None:
    edit_identity(directory, lambda text: re.sub("cluster.id=.*", lambda _: f"cluster.id={stored}", text))
    assert parse_meta_properties((directory / "meta.properties").read_text()).cluster_id == served
    assert_refused([directory], "belongs to cluster", "--set=cluster.id=MkU3OEVBNTcwNTJENDM2Qw")
    config = config_of(directory, f"cluster.id={given}")
    assert claim_directories(LocalStorage(), config).cluster_id == served


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        ("max.request.size=1048576", "ignored as in Kafka"),
        ("retention.ms=5", "ignored as in Kafka"),
        ("security.protocol=PLAINTEXT", "ignored as in Kafka"),
        ("log.retention.hour=5", "Did you mean log.retention.hours?"),
        ("port=9092", "ignored as in Kafka"),
        (
            "port=9094\nlisteners=PLAINTEXT://:9095\nadvertised.listeners=PLAINTEXT://a:1",
            "ignored as in Kafka",
        ),
        ("metric.reporters=io.confluent.metrics.reporter.ConfluentMetricsReporter", "Scrape /metrics"),
        ("control.plane.listener.name=CONTROL", "controllers use node.listener"),
        ("log.segment.bytes=1024", "becomes 1048576"),
    ],
)
def test_a_setting_that_can_be_ignored_without_harm_is_a_warning(line, warning, directory: Path) -> None:
    (file := directory.with_name("server.properties")).write_text(line)
    status, output = command("check", [directory], f"--config={file}")
    assert (status, warning in output) == (0, True), output
    for _ in ("the takeover", "a later start"):
        assert warning in " ".join(config_of(directory, file=file).warnings)


def test_the_old_limit_of_timestamps_stays_in_force(directory: Path) -> None:
    config = config_of(directory, "log.message.timestamp.difference.max.ms=7")
    assert [config.static[f"log.message.timestamp.{it}.max.ms"] for it in ("before", "after")] == ["7", "7"]


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("host.name=127.0.0.1", "listeners=PLAINTEXT://127.0.0.1:9092"),
        ("port=9094", "listeners=PLAINTEXT://:9094"),
        ("advertised.host.name=kafka", "advertised.listeners=PLAINTEXT://kafka:9092"),
        ("create.topic.policy.class.name=a.Policy", "Java policies"),
        ("authorizer.class.name=a.Authorizer", "authorizer.class.name"),
        ("principal.builder.class=a.Builder", "principal builders"),
    ],
)
def test_a_setting_that_guards_access_is_refused(line: str, reason: str, directory: Path) -> None:
    (file := directory.with_name("server.properties")).write_text(line)
    with pytest.raises(ConfigError, match=reason):
        config_of(directory, file=file)


def test_a_mistake_on_the_command_line_is_still_refused(directory: Path) -> None:
    with pytest.raises(ConfigError, match="Did you mean"):
        config_of(directory, "log.retention.hour=5")
