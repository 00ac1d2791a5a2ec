"""Hand-written Heartbeat and OffsetCommit against the schema codec in every version, and hostile bytes."""

import struct
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kafkawire import messages
from kafkawire.apis import APIS, ApiKey
from kafkawire.codec import primitives
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_traffic import (
    MAX_COMMITTED_PARTITIONS,
    decode_heartbeat_request,
    decode_offset_commit_request,
    encode_heartbeat_response,
    encode_offset_commit_response,
)
from tests.example_counts import scaled

DECODERS = {
    ApiKey.HEARTBEAT: decode_heartbeat_request,
    ApiKey.OFFSET_COMMIT: decode_offset_commit_request,
}


def versions(*keys: ApiKey) -> list[Any]:
    return [
        pytest.param(key, version, id=f"{key.name}-{version}")
        for key in keys
        for version in range(APIS[key].min_version, APIS[key].max_version + 1)
    ]


INT16 = st.integers(-(2**15), 2**15 - 1)
INT32 = st.integers(-(2**31), 2**31 - 1)
TOPICS = st.lists(
    st.tuples(
        st.sampled_from(["a", "b" * 130, "ü"]),
        st.one_of(st.none(), st.uuids()),
        st.lists(st.tuples(INT32, INT16), max_size=4),
    ),
    max_size=4,
)


def read_as_message(key: ApiKey, version: int, body: bytes) -> Any:
    """The same fields, read by the schema's codec."""
    message = messages.decode_request(key, version, memoryview(body))
    if key is ApiKey.HEARTBEAT:
        return (message.group_id, message.generation_id, message.member_id, message.group_instance_id)
    topics = [
        (
            "" if version >= 10 else topic.name,
            topic.topic_id if version >= 10 else None,
            [
                (
                    part.partition_index,
                    part.committed_offset,
                    part.committed_leader_epoch,
                    part.committed_metadata,
                )
                for part in topic.partitions
            ],
        )
        for topic in message.topics
    ]
    return (
        message.group_id,
        message.generation_id_or_member_epoch,
        message.member_id,
        message.group_instance_id,
        message.retention_time_ms if version <= 4 else -1,
        topics,
    )


@pytest.mark.parametrize(("key", "version"), versions(*DECODERS))
@settings(max_examples=scaled(25), deadline=None)
@given(data=st.data())
def test_a_request_reads_as_with_its_schema(
    kio_oracle: Any, key: ApiKey, version: int, data: st.DataObject
) -> None:
    body = kio_oracle.encode(data.draw(kio_oracle.requests(key, version)))
    assert DECODERS[key](version, memoryview(body)) == read_as_message(key, version, body)


@pytest.mark.parametrize(("key", "version"), versions(*DECODERS))
@settings(max_examples=scaled(40), deadline=None)
@given(data=st.data())
def test_hostile_bytes_are_refused_as_with_the_schema(
    kio_oracle: Any, mutations: Any, key: ApiKey, version: int, data: st.DataObject
) -> None:
    body = data.draw(mutations(kio_oracle.encode(data.draw(kio_oracle.requests(key, version)))))
    assert_decoders_agree(key, version, body)


@settings(max_examples=scaled(50), deadline=None)
@given(endings=st.lists(st.sampled_from([b"\0\0", b"\1\0", b"\2\0\0", b"\1\1\5\0", b"\0"]), max_size=4))
def test_partitions_with_and_without_metadata_or_tags_may_be_mixed(endings: list[bytes]) -> None:
    partitions = b"".join(struct.pack(">iqi", index, 7, 1) + ending for index, ending in enumerate(endings))
    topic = b"\2t" + bytes([len(endings) + 1]) + partitions + b"\0"
    assert_decoders_agree(ApiKey.OFFSET_COMMIT, 8, b"\2g" + bytes(4) + b"\1\0\2" + topic + b"\0")


def test_a_name_that_is_read_as_nine_tagged_fields() -> None:
    # Two topics, but a count of one: the second name's length becomes the request's count of tags.
    topics = b"\x01\x01\x00" + b"\x09" + bytes(8) + b"\x02" + bytes(16) + b"\x01\x00\x00"
    assert_decoders_agree(ApiKey.OFFSET_COMMIT, 8, b"\x01" + bytes(4) + b"\x01\x00\x02" + topics + b"\x00")


def assert_decoders_agree(key: ApiKey, version: int, body: bytes) -> None:
    """Lifts the limit of tagged fields in a struct, which only the hand-written decoders have."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(primitives, "MAX_SKIPPED_TAGS", messages.MAX_REQUEST_ITEMS)
        try:
            expected = read_as_message(key, version, body)
        except KafkaError:
            with pytest.raises(KafkaError) as refused:
                DECODERS[key](version, memoryview(body))
            assert refused.value.code is ErrorCode.INVALID_REQUEST
        else:
            assert DECODERS[key](version, memoryview(body)) == expected


@pytest.mark.parametrize(("key", "version"), versions(ApiKey.HEARTBEAT))
@given(code=INT16)
def test_a_heartbeat_is_answered_as_with_its_schema(key: ApiKey, version: int, code: int) -> None:
    response = messages.response_class(key)(throttle_time_ms=0, error_code=code)
    assert encode_heartbeat_response(version, 7, code) == messages.encode_response(key, version, 7, response)


@pytest.mark.parametrize(("key", "version"), versions(ApiKey.OFFSET_COMMIT))
@settings(max_examples=scaled(25), deadline=None)
@given(topics=TOPICS)
def test_a_commit_is_answered_as_with_its_schema(key: ApiKey, version: int, topics: Any) -> None:
    response = messages.response_class(key)
    make = response.OffsetCommitResponseTopic
    expected = response(
        throttle_time_ms=0,
        topics=[
            make(
                name=name,
                topic_id=topic_id,
                partitions=[
                    make.OffsetCommitResponsePartition(partition_index=index, error_code=code)
                    for index, code in partitions
                ],
            )
            for name, topic_id, partitions in topics
        ],
    )
    ours = encode_offset_commit_response(version, 7, topics)
    assert ours == messages.encode_response(key, version, 7, expected)


def test_a_commit_of_too_many_partitions_is_refused() -> None:
    def body(count: int) -> bytes:
        head = struct.pack(">h1sih", 1, b"g", -1, 0) + struct.pack(">qih1si", -1, 1, 1, b"t", count)
        return head + struct.pack(">iqh", 0, 0, -1) * count

    request = decode_offset_commit_request(2, memoryview(body(MAX_COMMITTED_PARTITIONS)))
    assert len(request.topics[0].partitions) == MAX_COMMITTED_PARTITIONS
    with pytest.raises(KafkaError, match="100001 items"):
        decode_offset_commit_request(2, memoryview(body(MAX_COMMITTED_PARTITIONS + 1)))


@pytest.mark.parametrize("key", DECODERS)
def test_a_version_that_is_not_served_is_refused(key: ApiKey) -> None:
    with pytest.raises(KafkaError) as refused:
        DECODERS[key](APIS[key].max_version + 1, memoryview(b""))
    assert refused.value.code is ErrorCode.UNSUPPORTED_VERSION


def test_a_long_list_of_tagged_fields_is_refused() -> None:
    heartbeat = b"\x02g" + bytes(4) + b"\x01\x00"
    assert decode_heartbeat_request(4, memoryview(heartbeat + b"\x08" + bytes(16))).group_id == "g"
    with pytest.raises(KafkaError, match="100 tagged fields"):
        decode_heartbeat_request(4, memoryview(heartbeat + b"\x64" + bytes(200)))
