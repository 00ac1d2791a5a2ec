"""The image takes over a volume of Kafka's with one further variable. `tmp_path` is the container's root."""

from pathlib import Path

import pytest

from cli.image.container import ContainerNode, StartRequest, read_container
from cli.kafka_data import config_before_takeover
from cli.run import node_config
from kraft.server.config.taken_over import OWN_FOLDER
from kraft.server.data_directories import FormatError
from kraft.server.takeover.start import dry_run
from tests.takeover.kafka_files import ONE_NODE, command, unpack

pytestmark = pytest.mark.linux

ASKED = {"KAFKA_TAKEOVER_ENABLE": "true", "KAFKA_LOG_RETENTION_MS": "-1"}
KRAFT = {
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9093",
    "KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
}


@pytest.fixture
def volume(tmp_path: Path) -> Path:
    (tmp_path / "var/lib/kafka").mkdir(parents=True)
    return unpack(ONE_NODE, tmp_path / "sample")[0].rename(tmp_path / "var/lib/kafka/data")


def node_of(root: Path, variables: dict[str, str]) -> ContainerNode:
    return read_container(StartRequest(), {"KRAFT_IMAGE_ROOT": str(root), **variables})


@pytest.mark.parametrize("variables", [{}, KRAFT])
def test_the_refusal_names_the_variable_that_takes_over(variables, volume: Path, tmp_path: Path) -> None:
    with pytest.raises(FormatError, match="KAFKA_TAKEOVER_ENABLE=true"):
        node_config(node_of(tmp_path, variables).start)
    takeover = dry_run(config_before_takeover(node_of(tmp_path, variables | ASKED).start), "").takeover
    assert [each.path for each in takeover.directories] == [volume]


def test_an_empty_volume_is_refused_with_the_way_to_a_detached_one(tmp_path: Path) -> None:
    with pytest.raises(FormatError, match="Do not prune: find it with `docker volume ls"):
        node_config(node_of(tmp_path, KRAFT | ASKED).start)


def test_the_dry_run_reads_the_containers_variables(volume: Path, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("KRAFT_IMAGE_ROOT", str(tmp_path))
    monkeypatch.setenv("KAFKA_BROKER_ID", "7")
    assert "this is node 7" in command("check", [volume])[1]


@pytest.mark.parametrize("is_done", [False, True])
def test_a_broker_keeps_the_id_from_zookeeper_and_forms_no_cluster(is_done, volume, tmp_path) -> None:
    folder = volume / OWN_FOLDER if is_done else volume
    folder.mkdir(exist_ok=True)
    (folder / "meta.properties").write_text("#\nversion=0\nbroker.id=1001\n")
    node = node_of(tmp_path, {"KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181"} | ({} if is_done else ASKED))
    assert (node.start.node_id, node.start.directory, node.zookeeper) == (1001, str(folder), "")
    assert node.start.text("zookeeper.connect") == "zookeeper:2181"
