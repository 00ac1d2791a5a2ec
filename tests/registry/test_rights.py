"""The cluster's TLS, users, ACLs and audit log cover subjects."""

import json
import re
import ssl
from pathlib import Path

import msgspec
import pytest

from kafkawire.access.acls import Acl, AclOperation, PatternType, Permission, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.private.registry import ASK_REGISTRY, RegistryRequest
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.launch.local_cluster import plan_cluster, with_registry
from kraft.launch.secure import USERS
from kraft.launch.secure.accounts import Accounts, add_accounts, remove_accounts
from kraft.launch.secure.local_security import ACLS
from tests.forked_nodes import forked_cluster
from tests.registry.rest_client import IDS_FROM_1, Refused, Rest, record, reference
from tests.waiting import FAILED_REQUESTS, PATIENCE, until

pytestmark = pytest.mark.cluster

DENIED = Refused(40301)
OWN_ACLS = frozenset(
    Acl(ResourceType.TOPIC, "orders", PatternType.LITERAL, f"User:{user}", "*", operation, Permission.ALLOW)
    for user, operation in [
        ("writer", AclOperation.WRITE),
        ("writer", AclOperation.ALTER_CONFIGS),
        ("reader", AclOperation.READ),
    ]
)


def check_writes(writer: Rest, reader: Rest) -> None:
    assert writer.register("orders-key", '"int"') == 4
    assert writer.put("/config/orders-key", compatibility="NONE") == {"compatibility": "NONE"}
    writer.put("/config/orders", alias="wages-value")
    assert {
        reader.register("orders-key", '"long"'),
        reader.put("/config/orders-key", compatibility="FULL"),
        writer.register("wages-key", '"long"'),
        writer.register("orders", '"long"'),
        writer.register("orders-key", record(wage="Wage"), references=reference("Wage", "wages-value")),
        writer.delete("/subjects/orders-key"),
        writer.delete("/subjects/orders-key/versions/1"),
        writer.put("/config", compatibility="NONE"),
        writer.delete("/mode"),
        writer.call("POST", "/schemas/import", b'{"changes": [], "is_preview": true}'),
        writer.put("/mode/orders-key?force=true", mode="IMPORT"),
    } == {DENIED}


def check_reads(reader: Rest, hidden_guid: str) -> None:
    assert reader.get("/schemas/ids/3")["references"] == reference("Money", "money")
    assert reader.get("/subjects/money/versions/1")["id"] == 2
    assert (
        reader.get("/subjects")
        == [version["subject"] for version in reader.get("/schemas")]
        == ["orders-value"]
    )
    assert reader.get("/schemas/ids/3/subjects") == ["orders-value"]
    assert reader.get("/contexts") == ["."]
    paths = [
        *(
            f"/schemas/ids/1{rest}"
            for rest in ("", "?subject=orders-value", "/schema", "/subjects", "/versions")
        ),
        *(f"/schemas/guids/{hidden_guid}{rest}" for rest in ("", "/ids")),
        *(f"/subjects/wages-value/versions{rest}" for rest in ("", "/1", "/-1/schema", "/1/referencedby")),
        *("/subjects/wages-value/metadata", "/subjects/missing/versions/1", "/config/money", "/mode/money"),
    ]
    assert {path: reader.get(path) for path in paths} == dict.fromkeys(paths, DENIED)
    for path in ("/subjects/wages-value", "/compatibility/subjects/wages-value/versions"):
        assert reader.post(path, record()) == DENIED
    assert b"wages" not in reader.raw("GET", "/schemas/ids/1")[2]


async def test_the_acls_of_a_topic_cover_its_subjects(tmp_path: Path) -> None:
    async with forked_cluster(
        with_registry(plan_cluster(1, 1, tmp_path)), IDS_FROM_1, secure=True
    ) as cluster:
        await cluster.start()
        (node,) = cluster.plan.nodes
        security = cluster.security
        tls = ssl.create_default_context(cafile=security.authority)
        port = node.registry_port
        admin, writer, reader = (Rest(port, "", tls, f"{user}:{security.passwords[user]}") for user in USERS)

        def connect(user: str) -> ClusterClient:
            options = ClusterOptions(security=security.login(user).security(), request_timeout=PATIENCE)
            return ClusterClient(cluster.plan.bootstrap, options)

        admin.register("wages-value", record(name="Wage"))
        admin.register("money", record(name="Money"))
        for subject in ("orders-value", "bonus-value"):
            admin.register(subject, record(total="Money"), references=reference("Money", "money"))
        admin.register(":.eu:wages-value", '"int"')
        async with connect("admin") as client:
            await until(client.refresh, lambda _: client.brokers, despite=FAILED_REQUESTS)
            await add_accounts(client, 1, Accounts(frozenset(), OWN_ACLS), {})
            await remove_accounts(client, 1, Accounts(frozenset(), frozenset(ACLS)))
        await until(lambda: reader.get("/subjects") == writer.get("/subjects") == ["orders-value"])

        check_reads(reader, admin.get("/schemas/ids/1")["guid"])
        async with connect("reader") as client:
            call = PrivateCallRequest(
                ASK_REGISTRY.name, msgspec.json.encode(RegistryRequest("GET", "/subjects"))
            )
            response = await until(
                lambda: client.call_any(ApiKey.PRIVATE_CALL, call), despite=FAILED_REQUESTS
            )
            assert json.loads(ASK_REGISTRY.decode_reply(response.reply).body) == ["orders-value"]
        check_writes(writer, reader)
        admin.put("/mode?force=true", mode="IMPORT")
        assert writer.register("orders-key", '"long"', id=99) == DENIED

        for http_port in (port, node.node_port):
            assert Rest(http_port).raw("GET", "/subjects")[0] == 426
            assert Rest(http_port, "", tls).get("/subjects") == Refused(401)
        assert Rest(port, "", tls, "reader:wrong").get("/subjects") == Refused(401)
        log = await until(cluster.processes[1].log_path.read_text, lambda log: "audit.login_failed" in log)
        assert log.count("register version 1 of wages-value with id 1") == 1
        assert re.search(r"audit\.denied.*User:reader.*GET /schemas/ids/1.*TOPIC:wages", log)
