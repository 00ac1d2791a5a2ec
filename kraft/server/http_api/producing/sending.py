"""Turns embedded data into bytes, and hands records to the caller's producer."""

from functools import partial
from typing import Final, NamedTuple

import msgspec

from kraft.client.cluster import CachedTopic
from kraft.client.producing.batches import Delivery
from kraft.client.producing.outbox import HeaderList
from kraft.client.producing.partitioning import partition_for_key
from kraft.server.http_api.call import RestCall
from kraft.server.http_api.shown import SMALL_BYTES, aside

NULL: Final = msgspec.Raw(b"null")


class OutgoingRecord(NamedTuple):
    """A record in bytes."""

    partition: int | None
    key: bytes | None
    value: bytes | None
    timestamp_ms: int
    headers: HeaderList | None = None


def plain_bytes(kind: str, data: msgspec.Raw, *, is_key: bool) -> bytes | None:
    """The bytes of BINARY, STRING or JSON data. Raises ValueError.

    JSON loses its white space. A key also loses needless escapes, since its bytes choose the partition.
    """
    if data == NULL:
        return None
    try:
        if kind == "BINARY":
            return msgspec.json.decode(data, type=bytes)
        if kind == "STRING":
            return msgspec.json.decode(data, type=str).encode()
        text = msgspec.json.format(bytes(data), indent=-1)
        if is_key and len(text) <= SMALL_BYTES and b"\\" in text:
            return msgspec.json.encode(msgspec.json.Decoder(float_hook=msgspec.Raw).decode(text))
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(str(error)) from None
    return text


async def fixed_partition(topic: CachedTopic, partition: int | None, key: bytes | None) -> int | None:
    """The given partition, or else the key's. None leaves the choice to the producer."""
    if partition is not None or key is None:
        return partition
    choose = partial(partition_for_key, key, len(topic.partitions))
    return await aside(choose, is_small=len(key) <= SMALL_BYTES)


async def send(call: RestCall, topic: CachedTopic, record: OutgoingRecord) -> tuple[int, Delivery]:
    """Queue a record behind the caller's earlier records. Returns its partition, and its pending offset."""
    outbox = call.client.producer.outbox
    partition = record.partition
    key = record.key
    if partition is None:
        partition = await fixed_partition(topic, None, key)
    if partition is None:
        partition = await outbox.partition_for(topic.name, None)
    return partition, await outbox.add(
        topic.name, partition, key, record.value, record.timestamp_ms, record.headers
    )
