"""Real nodes that start without a disk which they had. A renamed directory stands for an unmounted disk."""

from pathlib import Path

import pytest

from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kraft.client.cluster import ClusterClient
from kraft.launch.children import concurrently
from tests.joining.nodes import Machine, ask, kraft, machines
from tests.joining.test_joining_nodes import TIMEOUT, own_home, plain, voters_are
from tests.waiting import until

pytestmark = pytest.mark.cluster
__all__ = ["own_home"]


async def findings(node: Machine, rule: str) -> list[dict]:
    report = await ask("doctor", "--observe=0s", *plain(node))
    return [finding for finding in report["findings"] if finding["rule"] == rule]


async def waiting(node: Machine) -> list[str]:
    return [name for finding in await findings(node, "disk-missing") for name in finding["subjects"]]


async def stored(node: Machine, topic: str) -> list[str]:
    async def has_leaders() -> bool:
        return not (await ask("topics", "list", "--offline", *plain(node)))["topics"]

    await until(has_leaders)
    return (await kraft("consume", topic, "--from=start", "--exit", TIMEOUT, *plain(node))).split()


async def create_on(node: Machine, topic: str, replicas: list[int], value: str) -> None:
    new_topic = CreateTopicsRequest.CreatableTopic
    assignment = new_topic.CreatableReplicaAssignment(0, replicas)
    request = CreateTopicsRequest([new_topic(topic, -1, -1, [assignment])])
    async with ClusterClient(node.bootstrap) as client:
        response = await client.call_any(ApiKey.CREATE_TOPICS, request)
    assert [result.error_code for result in response.topics] == [0]
    await kraft("produce", topic, value, TIMEOUT, *plain(node))


async def test_a_node_copies_what_others_have_and_serves_all_when_its_disk_is_back(tmp_path: Path) -> None:
    async with machines(tmp_path, "abc") as (a, b, c):
        await a.start("--init")
        _, own_id = await concurrently([node.start("--join", a.token_file) for node in (b, c)])
        await voters_are(3, *plain(a))
        await create_on(a, "alone", [own_id], "only")
        await create_on(a, "shared", [own_id, 1], "first")

        await c.stop()
        disk = c.data.rename(tmp_path / "disk")
        await c.start("--join", a.token_file, "--node-id", own_id)
        await until(lambda: waiting(a), lambda names: names == ["alone-0"])
        await kraft("produce", "shared", "second", TIMEOUT, *plain(a))
        await until(lambda: any(b"second" in log.read_bytes() for log in c.data.glob("shared-0/*.log")))

        await c.stop()
        c.data.rename(tmp_path / "below the mount")
        disk.rename(c.data)
        await c.start("--join", a.token_file)
        assert await stored(a, "alone") == ["only"]
        assert await stored(a, "shared") == ["first", "second"]
        assert await waiting(a) == []
        await voters_are(3, *plain(a))


async def test_a_further_broker_waits_until_the_operator_accepts_the_loss(tmp_path: Path) -> None:
    flags = "--node-id=1", "--processes=2"
    async with machines(tmp_path, "a") as (node,):
        await node.start(*flags)
        await until(lambda: ask("brokers", "list", *plain(node)), lambda found: len(found["brokers"]) == 2)
        await create_on(node, "orders", [1001], "old")
        await node.stop()
        (node.data / "process.2").rename(tmp_path / "disk")

        await node.start(*flags)
        (finding,) = await until(lambda: findings(node, "disk-missing"))
        assert finding["summary"] == "1 partition offline: a log directory of broker 1001 is missing."
        assert "Mount the disk" in finding["advice"]
        assert await findings(node, "offline") == []
        (line,) = (line for line in node.log().splitlines() if "broker.log_dirs_missing" in line)
        assert all(words in line for words in ("offline_partitions=1", "Mount the disk", "elect --unclean"))

        elect = *finding["command"].split()[1:], TIMEOUT, *plain(node)
        assert "a missing log directory of broker 1001" in await kraft(*elect)
        await kraft(*elect, "--execute", "--yes")
        await kraft("produce", "orders", "new", TIMEOUT, *plain(node))
        assert await stored(node, "orders") == ["new"]
        assert await waiting(node) == []


async def test_a_returned_disk_and_its_stand_in_serve_together(tmp_path: Path) -> None:
    stand_in = tmp_path / "stand-in"
    flags = "--node-id=1", f"--set=metadata.log.dir={tmp_path / 'metadata'}"
    async with machines(tmp_path, "a") as (node,):
        await node.start(*flags)
        await create_on(node, "before", [1], "old")
        await node.stop()
        disk = node.data.rename(tmp_path / "disk")
        await node.start(*flags)
        await create_on(node, "meanwhile", [1], "new")
        await node.stop()

        node.data.rename(stand_in)
        disk.rename(node.data)
        await node.start(*flags)
        await until(lambda: waiting(node), lambda names: names == ["meanwhile-0"])
        await node.stop()

        await node.start(*flags, f"--log-dirs={stand_in},{node.data}")
        assert (await stored(node, "before"), await stored(node, "meanwhile")) == (["old"], ["new"])


@pytest.mark.linux
async def test_nothing_waits_for_a_directory_that_the_image_had_on_no_volume(tmp_path: Path) -> None:
    flags = "--node-id=1", f"--set=metadata.log.dir={tmp_path / 'metadata'}"
    in_image = {"KRAFT_IMAGE_ROOT": str(tmp_path)}
    async with machines(tmp_path, "a") as (node,):
        await node.start(*flags, environment=in_image)
        await create_on(node, "orders", [1], "old")
        await node.stop()
        node.data.rename(tmp_path / "removed container")
        await node.start(*flags, environment=in_image)
        await kraft("produce", "orders", "new", TIMEOUT, *plain(node))
        assert await stored(node, "orders") == ["new"]
