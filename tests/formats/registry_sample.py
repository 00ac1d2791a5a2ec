"""The part of a sample that format 10 has added: a node with each kind of the registry's records.

The records hold digests of printed schemas. So the check also fails if a printer's output changes.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.registry.rest_client import IDS_FROM_1, Refused, Rest, record, reference
from tests.waiting import PATIENCE

FOLDER = "registry"

_VALIDATED = {"confluent.value.schema.validation": "true"}
_CONTRACT = {"metadata": {"properties": {"owner": "shop"}}, "ruleSet": {"domainRules": [{"name": "check"}]}}
_SCHEMAS = {
    "money": {"schema": record("cents", name="Money")},
    "orders-value": {"schema": record(total="Money"), "references": reference("Money", "money"), **_CONTRACT},
    "json": {"schema": '{"type": "object", "properties": {"a": {}}}', "schemaType": "JSON"},
    "proto": {"schema": 'syntax="proto3"; message A { int32 b=2; A a=1; }', "schemaType": "PROTOBUF"},
    "hidden": {"schema": '{"type": "int"}'},
}


@asynccontextmanager
async def _running(
    directory: Path, settings: dict[str, str] | None = None
) -> AsyncIterator[tuple[Rest, Admin]]:
    async with forked_cluster(plan_cluster(1, 1, directory / FOLDER), settings, secret="0" * 32) as cluster:
        await cluster.start()
        async with ClusterClient(cluster.plan.bootstrap) as client:
            yield Rest(cluster.plan.nodes[0].node_port), Admin(client, PATIENCE)
        await cluster.stop()
    cluster.processes[1].log_path.unlink()


async def make(directory: Path) -> None:
    """Write the folder."""
    async with _running(directory, IDS_FROM_1) as (rest, admin):
        await admin.create_topic("orders", configs=_VALIDATED)
        assert [rest.register(subject, **body) for subject, body in _SCHEMAS.items()] == [1, 2, 3, 4, 5]
        assert rest.delete("/subjects/hidden") == [1]
        assert rest.register("gone", '"long"') == 6
        rest.purge("/subjects/gone")
        rest.put("/config/money", compatibility="FULL")
        rest.put("/mode/:.eu:", mode="IMPORT")
        assert rest.register(":.eu:old", ' "string" ', id=70, version=7) == 70


async def check(directory: Path) -> None:
    """Each schema is found by another spelling, and the id of a deleted schema stays used."""
    async with _running(directory) as (rest, admin):
        assert _VALIDATED.items() <= (await admin.topic_configs("orders")).items()
        assert rest.get("/subjects") == ["json", "money", "orders-value", "proto", ":.eu:old"]
        for query in ("deleted=true", "deleted=true&normalize=true"):
            found = [rest.post(f"/subjects/{subject}?{query}", **body) for subject, body in _SCHEMAS.items()]
            assert [each["id"] for each in found] == [1, 2, 3, 4, 5]
        assert _CONTRACT.items() <= rest.get("/schemas/ids/2").items()
        assert rest.delete("/subjects/money") == Refused(42206)
        assert rest.get("/config/money") == {"compatibilityLevel": "FULL"}
        assert rest.get("/mode/:.eu:") == {"mode": "IMPORT"}
        assert rest.get("/subjects/:.eu:old/versions/7")["schema"] == ' "string" '
        assert (rest.get("/schemas/ids/6"), rest.register("new", '"bytes"')) == (Refused(40403), 7)
