"""Znodes become the metadata that Kafka itself shows, or stop the takeover."""

import json
from pathlib import Path

import pytest

from kafkawire.access.acls import Acl, AclOperation, PatternType, Permission, ResourceType
from kraft.server.takeover.model import KafkaMetadata, KafkaPartition, KafkaTopic, TakeoverError
from kraft.server.takeover.znodes import metadata_of
from metadata.records import ClientQuotaRecord, ConfigRecord, ConfigResourceType, QuotaEntityPart

SAMPLE = json.loads((Path(__file__).parent / "samples" / "zookeeper-2.8.json").read_text())
"""The znodes of a real Kafka by path, and Kafka's own descriptions by subject."""


def subjects(prefix: str) -> dict[str, object]:
    return {key.removeprefix(prefix): value for key, value in SAMPLE.items() if key.startswith(prefix)}


def interpret(znodes: dict[str, object]) -> KafkaMetadata:
    """Interpret further znodes of an otherwise empty cluster. None stands for a znode without data."""
    znodes = {"/cluster/id": {"version": "1", "id": "c"}, **znodes}
    encoded = {path: b"" if data is None else json.dumps(data).encode() for path, data in znodes.items()}
    return metadata_of(encoded, "zk:2181")


def settings(config: dict[str, str]) -> dict[str, object]:
    return {"version": 1, "config": config}


def acls(operation: str) -> dict[str, object]:
    entry = {"principal": "User:ann", "permissionType": "Deny", "operation": operation, "host": "*"}
    return {"version": 1, "acls": [entry]}


def test_the_znodes_of_a_real_kafka_give_what_kafka_describes():
    found = metadata_of({f"/{path}": text.encode() for path, text in subjects("/").items()}, "zk:2181")

    assert found.cluster_id == SAMPLE["cluster id"]
    assert subjects("topic ") == {
        topic.name: {
            "id": topic.topic_id.hex,
            "replicas": [list(p.replicas) for p in topic.partitions.values()],
        }
        for topic in found.topics
    }
    owners = {ConfigResourceType.TOPIC: "topic {}", ConfigResourceType.BROKER: "broker {}"}
    assert {
        (
            owners[each.resource_type].format(each.resource_name) if each.resource_name else "all brokers",
            each.name,
        ): each.value
        for each in found.configs
        if each.name != "message.downconversion.enable"
    } == {
        (owner, key): value for owner, own in subjects("settings of ").items() for key, value in own.items()
    }
    assert sorted(map(list, found.acls)) == SAMPLE["acls"] != []
    assert (
        sorted([each.name, each.mechanism.label, each.iterations] for each in found.users)
        == SAMPLE["users"]
        != []
    )
    quotas = (
        [[f"{kind} {name!r}" for kind, name in each.entity], each.key, each.value] for each in found.quotas
    )
    assert sorted(quotas) == SAMPLE["quotas"] != []
    assert found.next_producer_id > max(each[0] for own in subjects("producers of ").values() for each in own)
    assert (found.running_brokers, found.dropped) == ((), ())


def test_an_old_topic_has_no_id_and_a_new_partition_has_no_leader():
    assignment = {"version": 2, "partitions": {"1": [2], "0": [1, 2]}, "adding_replicas": {"0": [2]}}
    state = {"version": 1, "leader": 1, "leader_epoch": 4, "isr": [1], "controller_epoch": 3}

    found = interpret({"/brokers/topics/old": assignment, "/brokers/topics/old/partitions/0/state": state})

    partitions = {0: KafkaPartition((1, 2), (1,), 1, 4, adding=(2,)), 1: KafkaPartition((2,), (), -1, 0)}
    assert found.topics == (KafkaTopic("old", None, partitions),)


def test_all_that_is_left_out_is_named():
    found = interpret(
        {
            "/brokers/ids/2": {},
            "/brokers/topics/gone": {"version": 1, "partitions": {"0": [1]}},
            "/config/topics/gone": settings({"retention.ms": "1"}),
            "/admin/delete_topics/gone": None,
            "/admin/reassign_partitions": {"version": 1, "partitions": []},
            "/config/brokers/<default>": settings({"message.max.bytes": "9"}),
            "/config/brokers/2": settings({"ssl.key.password": "salt:YQ==,encryptedPassword:YQ=="}),
            "/delegation_token/tokens/a": {},
        }
    )

    assert (found.topics, found.running_brokers) == ((), (2,))
    assert found.configs == (ConfigRecord(ConfigResourceType.BROKER, "", "message.max.bytes", "9"),)
    assert found.dropped == (
        "the topic gone, which Kafka was deleting",
        "the setting ssl.key.password of broker 2, which Kafka has encrypted",
        "those reassignments of the znode /admin/reassign_partitions that have not begun",
        "1 delegation token",
    )


def test_names_may_look_like_parts_of_a_path():
    found = interpret(
        {
            "/kafka-acl/Group/audit": None,
            "/kafka-acl/Group/audit/eu": acls("Read"),
            "/config/users/clients": None,
            "/config/users/clients/clients": None,
            "/config/users/clients/clients/%3Cdefault%3E": settings({"producer_byte_rate": "1024"}),
        }
    )

    denial = "User:ann", "*", AclOperation.READ, Permission.DENY
    assert found.acls == (Acl(ResourceType.GROUP, "audit/eu", PatternType.LITERAL, *denial),)
    entity = QuotaEntityPart("client-id", "<default>"), QuotaEntityPart("user", "clients")
    assert found.quotas == (ClientQuotaRecord(entity, "producer_byte_rate", 1024.0),)


@pytest.mark.parametrize(
    ("path", "data"),
    [
        ("/brokers/topics/t", None),
        ("/brokers/topics/t", {"version": 4, "partitions": {}}),
        ("/brokers/topics/t", {"version": 3, "partitions": {}, "topic_id": "short"}),
        ("/config/brokers/1", ["no settings"]),
        ("/config/users/ann", settings({"SCRAM-SHA-256": "salt=YQ=="})),
        ("/config/clients/app", settings({"producer_byte_rate": "fast"})),
        ("/kafka-acl/Topic/t", acls("Dance")),
        ("/kafka-acl-extended/prefixed/Planet/t", acls("Read")),
        ("/latest_producer_id_block", {"version": 1, "block_end": "many"}),
    ],
)
def test_a_znode_that_is_not_understood_is_named_in_one_line(path, data):
    with pytest.raises(TakeoverError, match=rf"\Athe znode {path} of the ZooKeeper at zk:2181 .*\Z"):
        interpret({path: data})


def test_a_zookeeper_without_current_metadata_is_refused():
    with pytest.raises(TakeoverError, match="has no Kafka cluster"):
        interpret({"/cluster/id": None})
    with pytest.raises(TakeoverError, match="a migration to KRaft has begun"):
        interpret({"/migration": {"version": 0}})
