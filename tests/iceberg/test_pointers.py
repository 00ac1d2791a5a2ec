"""The controller's swap of a table's pointer."""

from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.errors import KafkaError
from metadata.controller.bucket.iceberg import decide_iceberg
from metadata.controller.commands.bucket_commands import (
    BeginIcebergTable,
    CommitIcebergTable,
    DropIcebergTable,
    ForgetIcebergTable,
)
from metadata.image import EMPTY_IMAGE
from metadata.levels import CLUSTER_VERSION, Level
from metadata.records import BucketRecord, FeatureLevelRecord, RemoveTopicRecord, TopicRecord
from metadata.replay import replay
from metadata.snapshot import decode_snapshot, encode_snapshot

TOPIC = UUID(int=7)


def after(image, *changes):
    for change in changes:
        is_record = type(change).__name__.endswith("Record")
        image = replay(image, [change] if is_record else decide_iceberg(image, change), image.next_offset)
    return image


@pytest.fixture
def image():
    first = (
        FeatureLevelRecord(CLUSTER_VERSION, Level.ICEBERG.value),
        BucketRecord("file:///a"),
        TopicRecord("t", TOPIC),
    )
    return after(
        EMPTY_IMAGE, *first, BeginIcebergTable(TOPIC, "folder", 0), BeginIcebergTable(TOPIC, "other", 0)
    )


def commit(image, expected, name):
    return CommitIcebergTable(expected, replace(image.iceberg_tables["folder"], metadata=name))


def test_of_two_writers_one_succeeds_and_may_repeat_its_commit(image):
    """iceberg 13763, two writers; iceberg 16008, a lost reply."""
    won = after(image, commit(image, "", "first"), commit(image, "", "first"))
    with pytest.raises(KafkaError, match="another writer"):
        after(won, commit(image, "", "second"))
    assert [table.metadata for table in won.iceberg_tables.values()] == ["first"]
    assert decode_snapshot(encode_snapshot(won)).iceberg_tables == won.iceberg_tables


@pytest.mark.parametrize("end", [DropIcebergTable("folder"), RemoveTopicRecord(TOPIC)])
def test_an_ended_table_takes_no_commit_and_only_then_is_forgotten(image, end):
    assert after(image, ForgetIcebergTable("folder")).iceberg_tables
    with pytest.raises(KafkaError, match="dropped"):
        after(image, end, commit(image, "", "first"))
    assert not after(image, end, ForgetIcebergTable("folder")).iceberg_tables


def test_files_in_a_former_bucket_are_not_committed(image):
    with pytest.raises(KafkaError):
        after(image, BucketRecord("file:///b"), commit(image, "", "first"))
