"""The users, the stock files and the first process of the image."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from cli.image.container import StartRequest, read_container
from cli.image.layout import install
from cli.image.stock_files import STOCK_FILES
from cli.image.users import chosen_user
from kraft.launch.children import reserve_port
from kraft.server.config import NodeConfig, build_config
from tests.deploy.image.image_files import Image
from tests.waiting import PATIENCE, eventually

pytestmark = pytest.mark.linux

STOCK = "opt/kafka/config/server.properties"
VARIABLES = {
    "KAFKA_NODE_ID": "7",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "7@kafka:9093",
    "KAFKA_LISTENERS": "INNER://kafka:9092,CONTROLLER://:9093",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "INNER:PLAINTEXT,CONTROLLER:PLAINTEXT",
}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files to other users")
@pytest.mark.parametrize(
    ("files", "user"),
    [
        ({"data/": (0, 0o755)}, 10001),
        ({"data/": (1001, 0o755)}, 1001),
        ({"data/": (1001, 0o777)}, 10001),
        ({"data/": (2000, 0o700)}, 10001),
        ({"keys/a/key": (1001, 0o600)}, 1001),
        ({"keys/a/certificate": (1001, 0o644)}, 10001),
        ({"keys/key": (1000, 0o600), "scripts/": (1001, 0o755)}, 1000),
        ({"data/": (1000, 0o770)}, 1000),
        ({"data/kafka/meta.properties": (10001, 0o644), "keys/key": (1000, 0o600)}, 10001),
        ({"data/meta.properties": (1000, 0o644), "data/": (10001, 0o770)}, 1000),
    ],
)
def test_the_user_is_the_owner_of_the_data_and_else_of_private_files(
    files: dict[str, tuple[int, int]], user: int, tmp_path: Path
) -> None:
    for name, (owner, mode) in files.items():
        path = tmp_path / name
        (path if name.endswith("/") else path.parent).mkdir(parents=True, exist_ok=True)
        path.touch()
        path.chmod(mode)
        os.chown(path, owner, 0)
    assert chosen_user(tmp_path.iterdir()) == user


def config_of(root: Path, file: str | None, variables: dict[str, str]) -> NodeConfig:
    request = StartRequest(file and str(root / file))
    node = read_container(request, {"KRAFT_IMAGE_ROOT": str(root), "HOME": str(root), **variables})
    return build_config(node.start.given, machine=node.start.machine)


@pytest.mark.parametrize("file", [each for each in STOCK_FILES if each.endswith("server.properties")])
def test_a_stock_file_describes_a_single_node_and_gives_way_to_variables(file: str, tmp_path: Path) -> None:
    install(tmp_path)
    assert [each.node_id for each in config_of(tmp_path, file, {}).cluster.voters] == [1]
    assert config_of(tmp_path, file, VARIABLES).node_id == 7


def test_beside_variables_only_the_edited_lines_of_a_stock_file_count(tmp_path: Path) -> None:
    install(tmp_path)
    environment = {"KRAFT_IMAGE_ROOT": str(tmp_path)}
    assert read_container(StartRequest(), environment).start.flags.init
    (tmp_path / STOCK).write_text(STOCK_FILES[STOCK].replace("num.partitions=1", "num.partitions=5"))
    alone, beside = (read_container(StartRequest(), environment | it).start.given for it in ({}, VARIABLES))
    assert alone["num.partitions"].text == beside["num.partitions"].text == "5"
    assert "inter.broker.listener.name" in alone.keys() - beside.keys()


@pytest.mark.cluster
def test_a_script_formats_starts_and_stops_a_node_from_the_stock_file(tmp_path: Path) -> None:
    image = Image(tmp_path)
    clients = reserve_port()
    controller = reserve_port()
    text = STOCK_FILES[STOCK].replace("://:", "://localhost:").replace("localhost", "127.0.0.1")
    text = text.replace("9092", "{0}").replace("9093", "{1}").replace("/tmp", "{2}")
    # This controller names two others, so only the formatted directory makes it a voter.
    text += "controller.quorum.bootstrap.servers=127.0.0.1:{1},127.0.0.2:{1}\n"
    (file := tmp_path / STOCK).write_text(text.format(clients, controller, tmp_path))
    first = f"1@127.0.0.1:{controller}:{'A' * 22}"
    assert image.run("kafka-storage", "format", "-t", "id", "-c", str(file), "-I", first).returncode == 0
    try:
        assert image.run("kafka-server-start", "-daemon", str(file)).returncode == 0
        eventually((tmp_path / "opt/kafka/logs/kafkaServer.out").read_text, lambda log: "] started" in log)
        ask = ("--bootstrap-controller", f"127.0.0.1:{controller}", "describe", "--replication")
        assert "Leader" in image.run("kafka-metadata-quorum", *ask).stdout
        processes = image.run(
            "sh", "-c", "LC_ALL=C grep -ahs kafka.Kafka /proc/[0-9]*/cmdline | tr -cd '[:print:]'"
        ).stdout
        assert str(file) in processes, "health checks look for Kafka's main class"
    finally:
        assert image.run("kafka-server-stop").returncode == 0
    eventually(lambda: image.run("kafka-server-stop").stdout == "No kafka server to stop\n")


BELOW_INIT = """
import os, signal, subprocess, sys
from cli.image.init_process import fork_below_init
from tests.waiting import eventually

fork_below_init()
orphan = subprocess.check_output("true & echo $!", shell=True, text=True).strip()
eventually(lambda: not os.path.exists(f"/proc/{orphan}"))
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
os.kill(1, signal.SIGTERM)
sys.exit(signal.sigwait([signal.SIGTERM]))
"""


@pytest.mark.cluster
def test_the_first_process_reaps_orphans_and_passes_on_signals_and_the_status() -> None:
    as_first = ("unshare", "--map-root-user", "--pid", "--fork", "--mount-proc", "--kill-child")
    if subprocess.run([*as_first, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs user and process namespaces")
    done = subprocess.run([*as_first, sys.executable, "-c", BELOW_INIT], timeout=2 * PATIENCE, check=False)
    assert done.returncode == 15
