"""The REST Proxy's routes for topics, partitions and brokers, and its listener."""

import re
from pathlib import Path

import aiohttp
import pytest

from tests.cli.dev_process import dev_cluster
from tests.http_api.callers import OPEN, Caller, Start, command, v2
from tests.security.links.test_http_logins import ACLS
from tests.waiting import until


async def test_version_2_describes_topics_and_brokers(start: Start) -> None:
    node, api = await start(OPEN)
    await command(node, "topics create t --partitions 2 --config retention.ms=60000")
    await api.ask("/topics/t", {"records": [{"value": 1, "partition": "1"}]}, v2("json"))
    own = node.config.node_id
    replicas = [{"broker": own, "leader": True, "in_sync": True}]
    partitions = [{"partition": each, "leader": own, "replicas": replicas} for each in (0, 1)]
    topic = await api.ask("/topics/t")
    assert (topic["name"], topic["configs"]["retention.ms"], topic["partitions"]) == (
        "t",
        "60000",
        partitions,
    )
    for path, expected in {
        "/topics": ["t"],
        "/topics/t/partitions": partitions,
        "/topics/t/partitions/1": partitions[1],
        "/topics/t/partitions/1/offsets": {"beginning_offset": 0, "end_offset": 1},
        "/brokers": {"brokers": [own]},
    }.items():
        assert await api.ask(path) == expected
    for path, code in (("none", 40401), ("t/partitions/2", 40402), ("t/partitions/-1/offsets", 40402)):
        assert await api.code(f"/topics/{path}") == code
    assert await api.ask("/topics") == ["t"]


async def test_version_3_links_its_resources(start: Start) -> None:
    node, api = await start(OPEN)
    await command(node, "topics create t --partitions 2 --config retention.ms=60000")
    await api.ask("/topics/t")

    async def listed(link: dict[str, str]) -> list[dict]:
        return (await api.ask(link["related"].removeprefix(api.url)))["data"]

    (cluster,) = (await api.ask("/v3/clusters"))["data"]
    (broker,) = await listed(cluster["brokers"])
    (topic,) = await listed(cluster["topics"])
    _, partition = await listed(topic["partitions"])
    (replica,) = await listed(partition["replicas"])
    for each in (cluster, broker, topic, partition, replica):
        assert await api.ask(each["metadata"]["self"].removeprefix(api.url)) == each
    assert (topic["topic_name"], topic["partitions_count"], topic["replication_factor"]) == ("t", 2, 1)
    assert partition["leader"]["related"] == replica["metadata"]["self"]
    assert replica["broker"]["related"] == broker["metadata"]["self"]
    assert broker["port"] in (node.port("LOGIN"), node.port("OPEN"))
    configs = {
        each["name"]: (each["value"], each["source"], each["is_default"])
        for each in await listed(topic["configs"])
    }
    assert configs["retention.ms"] == ("60000", "DYNAMIC_TOPIC_CONFIG", False)
    assert configs["cleanup.policy"] == ("delete", "DEFAULT_CONFIG", True)
    assert await api.code(f"/v3/clusters/{cluster['cluster_id']}/brokers/77") == 404


async def test_a_caller_sees_only_what_the_acls_allow(start: Start) -> None:
    node, nobody = await start(ACLS)
    ann = nobody.as_user("ann", "a")
    bob = nobody.as_user("bob", "b")
    for name in ("open", "secret"):
        await ann.produce(name, 1)
    await command(node, "acls create --principal bob --topic open --operation read")
    await until(lambda: bob.ask("/topics"), lambda names: names == ["open"])
    v3 = (await ann.ask("/v3/clusters"))["data"][0]["metadata"]["self"].removeprefix(ann.url)
    assert [each["topic_name"] for each in (await bob.ask(f"{v3}/topics"))["data"]] == ["open"]
    assert await bob.code("/topics/open/partitions/0/offsets") == 200
    for path in ("secret", "none", "secret/partitions", "open"):  # the last has configs
        assert await bob.code(f"/topics/{path}") == 40301
    for path in ("secret", "secret/partitions/0/replicas", "open/configs"):
        assert await bob.code(f"{v3}/topics/{path}") == 40301
    assert await nobody.code("/brokers") == 40101


@pytest.mark.cluster
async def test_dev_serves_only_the_api_on_its_port(http: aiohttp.ClientSession, tmp_path: Path) -> None:
    with dev_cluster("--rest-port", "0", temporary=tmp_path) as (_, printed):
        (url,) = re.findall(r"HTTP API: (http://\S+)", "".join(printed))
        api = Caller(http, url)
        await api.produce("t", 1)
        assert (await api.ask("/topics"), await api.code("/metrics")) == (["t"], 404)
