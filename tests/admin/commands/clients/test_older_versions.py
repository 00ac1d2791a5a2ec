"""The commands on brokers that serve only older versions of some requests, as Redpanda and Kafka 2 do."""

import pytest

from kafkawire.apis import ApiKey
from kraft.admin.operations import coordinators
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.client import connections
from tests.admin.support import only_kraft

pytestmark = only_kraft

NEWEST = {
    ApiKey.FIND_COORDINATOR: 3,
    ApiKey.OFFSET_FETCH: 7,
    ApiKey.OFFSET_COMMIT: 8,
    ApiKey.LIST_GROUPS: 3,
    ApiKey.DESCRIBE_GROUPS: 5,
    ApiKey.LIST_OFFSETS: 4,
    ApiKey.FETCH: 11,
    ApiKey.METADATA: 8,
}
ABSENT = {
    ApiKey.DESCRIBE_CLUSTER,
    ApiKey.DESCRIBE_QUORUM,
    ApiKey.DESCRIBE_TOPIC_PARTITIONS,
    ApiKey.PRIVATE_CALL,
}


@pytest.fixture
def old_cli(cli, group, monkeypatch):
    """Runs commands whose connections see the older versions in the brokers' ApiVersions."""
    choose = connections._newest_versions

    def choose_older(theirs):
        offered = ((key, low, min(high, NEWEST.get(key, high))) for key, low, high in theirs)
        return choose(tuple(each for each in offered if each[0] not in ABSENT))

    monkeypatch.setattr(connections, "_newest_versions", choose_older)
    return cli


async def test_groups_are_listed_described_reset_and_deleted(old_cli, target, topic, group, monkeypatch):
    monkeypatch.setattr(coordinators, "_SINGLES_AT_ONCE", 1)
    others = [f"{group}-{number}" for number in range(4)]
    for number, other in enumerate(others):
        await commit_offsets(target, other, {(topic, 0): number, (topic, 1): 10})
    listed = await old_cli.run_json("groups list --state empty", f"{group}*")
    assert [(each["lag"], bool(each["lag_ms"])) for each in listed["groups"]] == [
        (lag, True) for lag in (9, 10, 9, 8, 7)
    ]
    assert not listed["gaps"]
    assert (await old_cli.run_json("groups reset --to now --execute", group))["skipped"] == 9
    assert (await old_cli.run_json("groups describe", group))["lag"] == 0
    assert len((await old_cli.run("groups delete", *others)).rows) == len(others)


def test_the_cluster_is_described_from_the_metadata(old_cli):
    overview = old_cli.json("cluster", status=None)
    assert [(each["node_id"], each["state"]) for each in overview["nodes"]] == [(n, "up") for n in (1, 2, 3)]
    assert (overview["quorum"], bool(overview["cluster_id"])) == (None, True)
    assert old_cli.json("doctor --observe 0", status=None)["checked"]
