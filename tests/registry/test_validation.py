"""A topic that asks for validation takes only records with a schema of its subject."""

import sys
import time
from contextlib import closing
from itertools import count
from uuid import UUID

import pytest

from kafkawire.apis import ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch
from kraft.launch.local_cluster import HOST, LocalCluster, plan_cluster
from metadata.image import SCHEMAS
from tests.applied_metadata import applied_everywhere
from tests.node.protocol.conftest import Wire
from tests.node.shares.share_members import configure, create_topic
from tests.registry.rest_client import Rest, record
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("validation")]

NUMBERS = count()
TOPIC_RESOURCE = 2
FORGETFUL_NODE = """
import runpy
from kraft.server.broker.registry import validation
validation.MEMORY_SECONDS, validation.LOOKUP_SECONDS = 0.0, 2.0
runpy.run_module("kraft", run_name="__main__")
"""


def batch(*values, key=b"key", headers=(), **options):
    now_ms = round(time.time() * 1000)
    return build_batch([(now_ms, key, value, headers) for value in values], **options)


def tag(rest, subject, schema=None):
    return rest.register(subject, schema or record(f"field{next(NUMBERS)}")).to_bytes(5)


def refused(result):
    """The indexes of the invalid records."""
    assert result.error_code == (ErrorCode.INVALID_RECORD if result.record_errors else ErrorCode.NONE)
    return [index for index, _ in result.record_errors]


@pytest.fixture
def wire(node):
    with closing(Wire((HOST, node.plan.nodes[0].kafka_port))) as opened:
        yield opened


@pytest.fixture
def topic(wire):
    name = f"validated-{next(NUMBERS)}"
    create_topic(wire, name, confluent_value_schema_validation="true")
    return name


@pytest.mark.parametrize("compression", list(Compression))
@pytest.mark.parametrize("size", [1, 5000])
def test_one_foreign_record_fails_its_batch(wire, root, topic, compression, size):
    own = tag(root, f"{topic}-value")
    foreign = tag(root, f"{topic}-key")
    for number, wrong in enumerate((foreign, b"\0\xff\xff\xff\xff", b"plain text", b"", own[:4])):
        valid = [own + b"data"] * size
        assert refused(wire.produce(topic, batch(*valid, wrong, own, compression=compression))) == [size]
        stored = wire.produce(topic, batch(*valid, None, compression=compression))
        assert stored.base_offset == number * (size + 1)


def test_a_refusal_names_the_subject_and_a_registration_counts_at_once(wire, root, topic):
    shared = tag(root, "elsewhere", '"string"')
    assert (
        f"not registered under the subject {topic}-value" in wire.produce(topic, batch(shared)).error_message
    )
    assert tag(root, f"{topic}-value", '"string"') == shared
    assert refused(wire.produce(topic, batch(shared))) == []


def test_the_header_counts_before_the_prefix(wire, root, topic):
    own = tag(root, f"{topic}-value")
    guid = UUID(root.get(f"/subjects/{topic}-value/versions/1")["guid"]).bytes
    assert refused(wire.produce(topic, batch(b"data", headers=[("__value_schema_id", b"\1" + guid)]))) == []
    assert refused(wire.produce(topic, batch(own, headers=[("__value_schema_id", b"\1" * 17)]))) == [0]


def test_keys_have_their_own_switch(wire, root, topic):
    key = tag(root, f"{topic}-key")
    value = tag(root, f"{topic}-value")
    configure(wire, topic, TOPIC_RESOURCE, confluent_key_schema_validation="true")
    assert [
        refused(wire.produce(topic, batch(value, key=given_key))) for given_key in (key, None, value)
    ] == [
        [],
        [],
        [0],
    ]
    configure(wire, topic, TOPIC_RESOURCE, confluent_value_schema_validation="false")
    assert refused(wire.produce(topic, batch(b"plain", key=key))) == []


def test_each_strategy_has_its_subjects(wire, root, topic):
    tags = {
        "TopicNameStrategy": tag(root, f"{topic}-value", record(name="shop.A")),
        "RecordNameStrategy": tag(root, "shop.B", record(name="shop.B")),
        "TopicRecordNameStrategy": tag(root, f"{topic}-shop.C", record(name="shop.C")),
    }
    for strategy, own in tags.items():
        name = f"io.confluent.kafka.serializers.subject.{strategy}"
        configure(wire, topic, TOPIC_RESOURCE, confluent_value_subject_name_strategy=name)
        assert [tag for tag in tags.values() if not refused(wire.produce(topic, batch(tag)))] == [own]


def test_a_lookup_keeps_the_order_of_a_topic_that_recompresses(wire, root, topic):
    configure(wire, topic, TOPIC_RESOURCE, compression_type="zstd", cleanup_policy="compact")
    first, second = (tag(root, f"{topic}-value") + bytes(20_000) for _ in range(2))
    sent = [
        wire.send_produce([(topic, 0, batch(value, producer_id=7, producer_epoch=0, base_sequence=sequence))])
        for sequence, value in enumerate((first, None, second, first))
    ]
    assert [wire.produced(request)[0].base_offset for request in sent] == [0, 1, 2, 3]


def test_a_batch_that_was_damaged_on_its_way_may_be_sent_again(wire, root, topic):
    damaged = bytearray(batch(tag(root, f"{topic}-value")))
    damaged[-4] ^= 1
    assert wire.produce(topic, bytes(damaged)).error_code == ErrorCode.CORRUPT_MESSAGE


async def test_producers_retry_while_the_registry_is_away(tmp_path):
    plan = plan_cluster(1, 2, tmp_path)
    settings = {"schema.registry.topic.replication.factor": "1"}
    async with LocalCluster(
        plan, settings, lambda _: [sys.executable, "-P", "-c", FORGETFUL_NODE]
    ) as cluster:
        await cluster.start(PATIENCE)
        await applied_everywhere(plan.nodes)
        known, new = (tag(Rest(plan.nodes[1].node_port), "orders-value") for _ in range(2))
        with closing(Wire((HOST, plan.nodes[1].kafka_port))) as wire:
            (stored,) = wire.call(ApiKey.METADATA, 13, topics=[{"name": SCHEMAS, "topic_id": None}]).topics
        coordinator = stored.partitions[0].leader_id
        (other,) = (node for node in plan.nodes if node.serves and node.node_id != coordinator)
        with closing(Wire((HOST, other.kafka_port))) as wire:
            create_topic(wire, "orders", [other.node_id], confluent_value_schema_validation="true")
            await until(lambda: wire.produce("orders", batch(known)), lambda it: it.base_offset == 0)
            await cluster.processes[coordinator].kill()
            assert wire.produce("orders", batch(known)).base_offset == 1
            assert wire.produce("orders", batch(new)).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
            await cluster.processes[coordinator].start()
            await until(lambda: wire.produce("orders", batch(new)), lambda it: it.base_offset == 2)
