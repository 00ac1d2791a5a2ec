"""The registry's topic and listeners on real nodes."""

import re
from pathlib import Path

import pytest
from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest as Alter
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from kraft.server.config import Address, ConfigError, build_config
from kraft.server.config.sources import from_assignments
from kraft.server.processes.layout import further_configs
from metadata.image import SCHEMAS
from tests.cli.dev_process import dev_cluster
from tests.forked_nodes import forked_cluster
from tests.registry.rest_client import IDS_FROM_1, Refused, Rest, record
from tests.waiting import PATIENCE, PatientObserver


@pytest.mark.cluster
async def test_the_first_write_makes_a_topic_that_users_cannot_harm(tmp_path: Path) -> None:
    """schema-registry 299: the topic had retention, and ids vanished."""
    plan = plan_cluster(1, 1, tmp_path)
    async with (
        forked_cluster(plan, IDS_FROM_1 | {"schema.registry.max.bytes": "9000"}) as cluster,
        ClusterClient(plan.bootstrap) as client,
    ):
        await cluster.start()
        rest = Rest(plan.nodes[0].node_port)
        admin = Admin(client, PATIENCE)
        assert (rest.get("/subjects"), rest.register("s", "{")) == ([], Refused(42201))
        with pytest.raises(KafkaError, match="is internal"):
            await admin.create_topic(SCHEMAS)
        assert not list(tmp_path.glob(f"*/{SCHEMAS}-*"))

        assert rest.register("s", record()) == 1
        with pytest.raises(KafkaError, match="is internal"):
            await admin.delete_topic(SCHEMAS)
        for operation in range(3):  # set, delete and append
            change = Alter.AlterConfigsResource(
                2,
                SCHEMAS,
                [Alter.AlterConfigsResource.AlterableConfig("cleanup.policy", operation, "delete")],
            )
            response = await client.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, Alter([change]), PATIENCE)
            assert response.responses[0].error_code == ErrorCode.INVALID_CONFIG
        assert (await admin.topic_configs(SCHEMAS))["cleanup.policy"] == "compact"

        assert rest.register("s", record("x" * 400, *(f"f{number}" for number in range(200)))) == Refused(
            42205
        )
        metrics = rest.raw("GET", "/metrics")[2].decode()
        assert re.search(r"^kraft_registry_schemas\S* 1\b", metrics, re.MULTILINE)
        assert re.search(r'^kraft_registry_responses_total\S*status="422"\S* 2\b', metrics, re.MULTILINE)


@pytest.mark.cluster
async def test_every_broker_answers_through_a_failover(tmp_path: Path) -> None:
    plan = plan_cluster(1, 3, tmp_path)
    async with forked_cluster(plan, IDS_FROM_1) as cluster, ClusterClient(plan.bootstrap) as client:
        await cluster.start()
        brokers = {node.node_id: Rest(node.node_port) for node in plan.nodes if node.serves}
        assert brokers[1].register("s", record()) == 1
        assert [broker.get("/subjects") for broker in brokers.values()] == [["s"]] * 3
        observer = PatientObserver(client)
        topic = await observer.until(
            lambda: observer.topic(SCHEMAS), lambda it: len(it.partitions[0].isr) == 3
        )
        await cluster.processes[leader := topic.partitions[0].leader].kill()
        del brokers[leader]
        assert [broker.register("s", record("a")) for broker in brokers.values()] == [2, 2]


@pytest.mark.cluster
def test_dev_serves_the_registry_on_its_port(tmp_path: Path) -> None:
    with dev_cluster("--registry-port", "0", temporary=tmp_path) as (_, printed):
        (port,) = re.findall(r"schema registry: http://127.0.0.1:(\d+)", "".join(printed))
        assert Rest(int(port)).get("/subjects") == []


def test_only_the_first_process_has_the_listener() -> None:
    def further(listener: str) -> list[Address | None]:
        keys = [
            "node.id=1",
            "process.roles=broker,controller",
            "controller.quorum.voters=1@localhost:9093",
            "log.dirs=data",
        ]
        node = build_config(
            from_assignments([*keys, f"cluster.secret={'0' * 32}", f"schema.registry.listener={listener}"])
        )
        node = replace(node, process=replace(node.process, processes=2))
        return [
            config.network.registry_listener
            for config in (node, *further_configs(node, Address("localhost", 9093)))
        ]

    assert further(":8081") == [Address("", 8081), None]
    with pytest.raises(ConfigError, match="both need port 9102"):
        further(":9102")
    with pytest.raises(ConfigError, match=r"schema\.registry\.listener"):
        further("nowhere")
