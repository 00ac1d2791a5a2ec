"""Nodes start from the files and variables that users bring from Kafka."""

import asyncio
import os
import re
import socket
import subprocess
import sys
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from cli.configs import ConfigsOptions, check, show
from cli.run import RunOptions, gather_config
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import request_class
from kraft.client.cluster import ClusterClient
from kraft.launch.children import reserve_port
from kraft.server.binding import bind_addresses
from kraft.server.broker.cluster.lifecycle import heartbeat_settings
from kraft.server.config import Address
from kraft.server.node import Node, NodeFailureError
from kraft.server.ports import advertised_problem
from tests.node.test_internal_topics import ask, created
from tests.waiting import PatientObserver

EXAMPLES = Path(__file__).parent / "configurations"
REFUSED = EXAMPLES / "refused"
DUAL_STACK = ("dual-stack", "dual-stack-long")


def example(name: str) -> str:
    return (EXAMPLES / f"{name}.properties").read_bytes().decode("latin-1")


def has_ipv6() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


needs_ipv6 = pytest.mark.skipif(not has_ipv6(), reason="the loopback interface has no IPv6")


class ConfiguredNodes:
    """Runs nodes in the test's loop. Each port from 9090 to 9099 is replaced by a free port.

    Many files listen on all addresses, so the port must be free on each, and not only on 127.0.0.1.
    """

    def __init__(self, directory: Path, stack: AsyncExitStack) -> None:
        self.ports: defaultdict[int, int] = defaultdict(lambda: reserve_port("0.0.0.0"))
        self.log_dirs = ""
        self._directory = directory
        self._stack = stack
        self._count = 0

    def _moved(self, text: str) -> str:
        return re.sub(r"(?<=:)909\d", lambda port: str(self.ports[int(port[0])]), text)

    def make(self, text: str, **variables: str) -> tuple[Node, asyncio.Future]:
        self._count += 1
        file = self._directory / f"{self._count}.properties"
        if "quorum" not in text and not variables:
            text += "\nnode.listener=127.0.0.1:9093"
        file.write_text(self._moved(text), "latin-1")
        flags = (f"log.dirs={self.log_dirs or file.with_suffix('')}", "controlled.shutdown.enable=false")
        environment = {name: self._moved(value) for name, value in variables.items()}
        environment["HOME"] = str(self._directory)
        config = gather_config(RunOptions(file, {}, flags, "human", None, None), environment)
        ready = asyncio.get_running_loop().create_future()
        return Node(config, ready.set_result), ready

    async def start(self, text: str = "", **variables: str) -> None:
        node, ready = self.make(text, **variables)
        running = asyncio.create_task(node.run())
        self._stack.push_async_callback(asyncio.wait_for, running, 30)
        self._stack.callback(node.stop)
        await asyncio.wait((ready, running), timeout=30, return_when=asyncio.FIRST_COMPLETED)
        assert ready.done()

    async def brokers(self, port: int = 9092, host: str = "127.0.0.1") -> dict[int, tuple[str, int]]:
        async with ClusterClient(f"{host}:{self.ports[port]}") as cluster:
            listed = (await cluster.metadata([])).brokers
        written = {actual: port for port, actual in self.ports.items()}
        return {broker.node_id: (broker.host, written[broker.port]) for broker in listed}


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[ConfiguredNodes]:
    async with AsyncExitStack() as stack:
        yield ConfiguredNodes(tmp_path, stack)


@pytest.mark.parametrize(
    "name",
    [
        "single-voter",
        "single-voter-wildcard",
        "kafka-defaults",
        "jvm-tuning",
        "latin-1",
        "windows",
        *DUAL_STACK,
    ],
)
async def test_a_file_starts_a_node(nodes: ConfiguredNodes, name: str) -> None:
    await nodes.start(example(name))
    assert await nodes.brokers() == {1: ("localhost", 9092)}


async def test_a_relative_log_directory_has_an_absolute_name(nodes: ConfiguredNodes, tmp_path: Path) -> None:
    nodes.log_dirs = os.path.relpath(tmp_path / "data")
    await nodes.start(example("single-voter"))
    describe = ApiKey.DESCRIBE_LOG_DIRS
    alter = ApiKey.ALTER_REPLICA_LOG_DIRS
    (found,) = (await ask(nodes.ports[9092], describe, 1, request_class(describe)(topics=[]))).results
    assert found.log_dir == f"{Path.cwd()}/{nodes.log_dirs}"
    make = request_class(alter).AlterReplicaLogDir
    wanted = make(path=found.log_dir, topics=[make.AlterReplicaLogDirTopic(name="later", partitions=[0])])
    (topic,) = (await ask(nodes.ports[9092], alter, 1, request_class(alter)(dirs=[wanted]))).results
    assert topic.partitions[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@needs_ipv6
@pytest.mark.parametrize("name", DUAL_STACK)
async def test_the_ipv6_wildcard_serves_ipv6(nodes: ConfiguredNodes, name: str) -> None:
    await nodes.start(example(name))
    assert await nodes.brokers(host="[::1]") == {1: ("localhost", 9092)}


@needs_ipv6
async def test_an_ipv4_and_an_ipv6_listener_share_a_port(nodes: ConfiguredNodes) -> None:
    await nodes.start(
        "node.id=1\nlisteners=IP.6://[::]:9092,IP.4://127.0.0.1:9092\nadvertised.listeners=IP.6://[::1]:9092"
    )
    assert await nodes.brokers() == {1: ("127.0.0.1", 9092)}
    assert await nodes.brokers(host="[::1]") == {1: ("::1", 9092)}


@pytest.mark.parametrize("name", ["operator-listeners", "dotted-listeners"])
async def test_each_listener_responds_with_its_own_address(nodes: ConfiguredNodes, name: str) -> None:
    await nodes.start(example(name))
    assert await nodes.brokers(9092) == {1: ("localhost", 9092)}
    assert await nodes.brokers(9094) == {1: ("127.0.0.1", 9094)}


async def test_a_lone_container_does_not_dial_its_own_name_and_warns_of_a_wrong_address(
    nodes: ConfiguredNodes, caplog: pytest.LogCaptureFixture
) -> None:
    await nodes.start(
        KAFKA_NODE_ID="5",
        KAFKA_CONTROLLER_QUORUM_VOTERS="5@127.0.0.1:9099",  # nothing listens there
        KAFKA_CONTROLLER_LISTENER_NAMES="RAFT",
        KAFKA_LISTENERS="RAFT://[::]:9093,FROM_HOST://:9092",
        KAFKA_ADVERTISED_LISTENERS="FROM_HOST://localhost:9098",
        KAFKA_HEAP_OPTS="-Xmx1G",
    )
    assert await nodes.brokers() == {5: ("localhost", 9098)}
    (warning,) = (
        record.kraft_fields for record in caplog.records if record.message == "listener.unreachable"
    )
    assert f"advertise FROM_HOST://127.0.0.1:{nodes.ports[9092]}" in warning["reason"]


@pytest.mark.parametrize("name", ["bootstrap-servers", "bootstrap-servers-one-down"])
async def test_a_broker_finds_its_controller_at_a_bootstrap_server(nodes: ConfiguredNodes, name: str) -> None:
    controller = (
        "node.id=7\nprocess.roles=controller\ncontroller.quorum.bootstrap.servers=localhost:9093\n"
        "listeners=CONTROLLER://localhost:9093\ncontroller.listener.names=CONTROLLER"
    )
    await asyncio.gather(nodes.start(example(name)), nodes.start(controller))
    assert await nodes.brokers() == {2: ("localhost", 9092)}


async def test_one_live_bootstrap_server_leads_to_the_whole_quorum(nodes: ConfiguredNodes) -> None:
    voters = "controller.quorum.voters=5@127.0.0.1:9095,6@127.0.0.1:9096,7@127.0.0.1:9097"
    for node_id in (6, 7):
        await nodes.start(f"node.id={node_id}\nprocess.roles=controller\n{voters}")
    # One of the two brokers asks the controller that is not active.
    for node_id, asked in ((1, 9096), (2, 9097)):
        await nodes.start(
            f"node.id={node_id}\nprocess.roles=broker\nlisteners=PLAINTEXT://127.0.0.1:909{node_id}\n"
            f"node.listener=127.0.0.1:0\ncontroller.quorum.bootstrap.servers=127.0.0.1:9095,127.0.0.1:{asked}"
        )
    assert 2 in await nodes.brokers()


async def test_a_broker_stops_while_it_looks_for_controllers(nodes: ConfiguredNodes) -> None:
    node, ready = nodes.make(example("bootstrap-servers"))
    asyncio.get_running_loop().call_soon(node.stop)
    await asyncio.wait_for(node.run(), 30)
    assert not ready.done()


async def test_two_names_of_one_address_cannot_share_a_port(nodes: ConfiguredNodes) -> None:
    node, _ = nodes.make("node.id=1\nlisteners=A://localhost:9092,B://127.0.0.1:9092")
    with pytest.raises(NodeFailureError, match=f"A and B both use port {nodes.ports[9092]}$"):
        await node.run()


def test_an_address_that_the_machine_lacks_is_skipped() -> None:
    missing = (socket.AF_INET6, ("2001:db8::1", 0, 0, 0))
    (bound,) = bind_addresses([missing, (socket.AF_INET, ("127.0.0.1", 0))], 0)
    with bound:
        assert bound.getsockname()[0] == "127.0.0.1"
    with pytest.raises(OSError, match="ddress"):
        bind_addresses([missing], 0)


@pytest.mark.parametrize(
    ("advertised", "bound", "leads_back"),
    [
        ("127.0.0.1", "", True),
        ("localhost", "127.0.0.1", True),
        ("127.0.0.2", "127.0.0.1", False),
        ("::1", "0.0.0.0", False),
        ("192.0.2.77", "", False),
    ],
)
@pytest.mark.linux
async def test_advertised_hosts_are_compared_with_the_listener(
    advertised: str, bound: str, leads_back: bool
) -> None:
    assert (await advertised_problem(Address(advertised, 1), Address(bound, 1)) is None) == leads_back


def test_check_lists_all_mistakes_without_loading_typer_or_asyncio() -> None:
    command = [sys.executable, "-X", "importtime", "-m", "kraft", "configs", "check"]
    file = REFUSED / "three-mistakes.properties"
    done = subprocess.run([*command, file], capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert re.findall(r"error: .*\.properties:(.*)", done.stderr) == [
        "4: log.retention.hour: unknown setting. Did you mean log.retention.hours?",
        "5: num.partitions=zero: Not a number of type INT. Use 1 or more.",
        "6: cleanup.policy: this is a topic setting. "
        "Use log.cleanup.policy for a node, and correct the value. "
        "Each value must be one of: compact, delete.",
    ]
    assert not re.search(r"\| +(typer|asyncio)\n", done.stderr)


def test_each_mistake_has_its_line_and_its_remedy(capsys: pytest.CaptureFixture[str]) -> None:
    assert check(ConfigsOptions(str(REFUSED / "four-mistakes.properties"), {})) == 2
    remedies = {5: "console.enable?", 6: "strimzi, confluent", 7: "listed twice", 8: "scrape /metrics"}
    for line, (number, remedy) in zip(capsys.readouterr().err.splitlines(), remedies.items(), strict=True):
        assert f".properties:{number}: " in line
        assert remedy in line


@pytest.mark.parametrize(
    ("name", "second"), [("two-listeners-one-port", "SECOND"), ("controller-on-client-port", "CONTROLLER")]
)
def test_two_listeners_on_one_port_are_one_line(
    capsys: pytest.CaptureFixture[str], name: str, second: str
) -> None:
    assert check(ConfigsOptions(str(REFUSED / f"{name}.properties"), {})) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert f":3: listeners: PLAINTEXT and {second} both use port 9092." in line


def test_check_lists_all_mistakes_of_a_topic(capsys: pytest.CaptureFixture[str]) -> None:
    keys = ["log.retention.ms=1", "remote.storage.enable=maybe", "local.retention.ms=1", "segment.byte=1"]
    assert check(ConfigsOptions(None, {}, keys, topic=True)) == 2
    synonym, wrong_value, typo = capsys.readouterr().err.splitlines()
    assert synonym.endswith("Did you mean retention.ms?")
    assert "remote.storage.enable" in wrong_value
    assert typo.endswith("Did you mean segment.bytes?")


def test_show_gives_values_and_origins_of_the_documented_toml(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    page = (Path(__file__).parents[2] / "docs" / "configuration.md").read_text("utf-8")
    file = tmp_path / "node.toml"
    file.write_text(page.split("```toml\n")[1].split("```")[0])
    assert show(ConfigsOptions(str(file), {"KRAFT_CLUSTER_SECRET": "s" * 16}, ["num.io.threads=2"])) == 0
    origins = dict(line.split(maxsplit=1) for line in capsys.readouterr().out.splitlines())
    assert origins["log.retention.hours=24"] == f"{file}:9"
    assert origins["log.retention.ms=86400000"] == "derived"
    assert origins["cluster.secret=***"] == "KRAFT_CLUSTER_SECRET"
    assert origins["num.io.threads=2"] == "--set, without effect"
    assert origins["num.partitions=1"] == "default"


async def test_a_long_election_timeout_starts_a_node(nodes: ConfiguredNodes) -> None:
    await nodes.start(example("single-voter") + "\ncontroller.quorum.election.timeout.ms=2000")
    assert await nodes.brokers() == {1: ("localhost", 9092)}


def test_a_heartbeat_interval_is_shortened_to_fit_the_session_timeout() -> None:
    assert heartbeat_settings(interval=0.5, session_timeout=3).interval == 0.5
    assert heartbeat_settings(interval=4, session_timeout=3).interval == 1.5


async def test_a_group_works_with_small_segments_and_a_short_session(nodes: ConfiguredNodes) -> None:
    keys = "offsets.topic.segment.bytes=1000\ngroup.consumer.session.timeout.ms=4000"
    await nodes.start(f"{example('single-voter')}\n{keys}")
    port = nodes.ports[9092]
    assert (await created(port, "__consumer_offsets")).error_code == ErrorCode.NONE
    key = ApiKey.CONSUMER_GROUP_HEARTBEAT
    join = request_class(key)(
        group_id="g",
        member_id="m",
        rebalance_timeout_ms=1000,
        subscribed_topic_names=["t"],
        topic_partitions=[],
    )

    async def interval_after_joining() -> int | None:
        response = await ask(port, key, 1, join)
        return None if response.error_code else response.heartbeat_interval_ms

    async with ClusterClient(f"127.0.0.1:{port}") as cluster:
        assert await PatientObserver(cluster).until(interval_after_joining) == 2000
