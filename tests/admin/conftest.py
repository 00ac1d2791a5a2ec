"""Clusters of three brokers that all tests share, so each test needs its own topics and groups."""

import contextlib
import uuid
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from cli.contexts.store import ClusterContext, editing_contexts
from kraft.admin.operations.target import Target
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import ClusterPlan, NodePlan
from tests.admin.secured import SecuredCluster, secured_cluster
from tests.admin.support import APACHE, KRAFT, CommandRunner, isolate, settled
from tests.forked_nodes import forked_cluster
from tests.sdk.servers.apache import BROKER_SETTINGS, ApacheKafka
from tests.sdk.servers.apache_cluster import BROKER_IDS, STEADY_SETTINGS, running_cluster
from tests.sdk.servers.entering import entered, shared
from tests.waiting import PATIENCE


@contextlib.asynccontextmanager
async def three_brokers(directory: Path) -> AsyncIterator[ClusterPlan]:
    nodes = tuple(
        NodePlan(node_id, "controller,broker" if node_id == 1 else "broker", reserve_port(), reserve_port())
        for node_id in BROKER_IDS
    )
    async with forked_cluster(ClusterPlan(nodes, directory), BROKER_SETTINGS | STEADY_SETTINGS) as cluster:
        await cluster.start(PATIENCE)
        for address in cluster.plan.bootstrap.split(","):
            await settled(address)
        yield cluster.plan


@pytest.fixture(scope="session")
def kraft_plan(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterPlan]:
    with entered(three_brokers(tmp_path_factory.mktemp("cluster"))) as plan:
        yield plan


@pytest.fixture(scope="session")
def kraft_bootstrap(kraft_plan: ClusterPlan) -> str:
    return kraft_plan.bootstrap


@pytest.fixture(scope="session")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecuredCluster]:
    with entered(secured_cluster(tmp_path_factory.mktemp("secured"))) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def apache_kafka(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApacheKafka]:
    yield from shared("cluster", ApacheKafka, running_cluster, tmp_path_factory)


@pytest.fixture(scope="session")
def apache_bootstrap(apache_kafka: ApacheKafka) -> str:
    return apache_kafka.addresses["PLAINTEXT"]


@pytest.fixture(params=[KRAFT, APACHE])
def kind(request: pytest.FixtureRequest) -> str:
    """The kind of cluster: "kraft" and, under the marker `apache`, "apache"."""
    return request.param


@pytest.fixture
def bootstrap(request: pytest.FixtureRequest, kind: str) -> str:
    return request.getfixturevalue(f"{kind}_bootstrap")


@pytest.fixture
async def target(bootstrap: str) -> AsyncIterator[Target]:
    async with Target(bootstrap, timeout=PATIENCE) as opened:
        yield opened


@pytest.fixture
def name() -> str:
    """A name for a topic or a group, which no other test uses."""
    return f"t{uuid.uuid4().hex[:12]}"


@pytest.fixture
def offline_cli(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> CommandRunner:
    """Runs commands without the developer's contexts and terminal settings."""
    isolate(monkeypatch, tmp_path)
    if "secured" in request.fixturenames:  # by default, `kraft cluster` gives a login only 1.25 s
        monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
    return CommandRunner()


@pytest.fixture
def cli(bootstrap: str, offline_cli: CommandRunner, monkeypatch: pytest.MonkeyPatch) -> CommandRunner:
    """Runs commands against `bootstrap`."""
    monkeypatch.setenv("KRAFT_BOOTSTRAP", bootstrap)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
    return offline_cli


@pytest.fixture
def is_kafka_3(request: pytest.FixtureRequest, kind: str) -> bool:
    return kind == "apache" and request.getfixturevalue("apache_kafka").version.startswith("3.")


@pytest.fixture
def protected_cli(cli: CommandRunner, bootstrap: str) -> CommandRunner:
    """Runs commands against `bootstrap`, which the context `live` protects."""
    with editing_contexts() as stored:
        stored.put(ClusterContext("live", bootstrap, protected=True))
    return cli
