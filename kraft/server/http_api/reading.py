"""Reads a partition from an offset. The caller keeps its position, so any broker serves the next read."""

import asyncio
import math
from contextlib import suppress
from functools import partial
from typing import Annotated, Final, Literal, cast

import msgspec
from aiohttp import web
from msgspec import Meta

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult
from kafkawire.frequent.fetch_client import FetchResponse, Received
from kafkawire.records import headers
from kraft.client.cluster import Leader
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.decoding import Packed, unpack
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, OffsetLookup, TopicPartition
from kraft.client.producing.batches import headers_size, record_size
from kraft.client.retries import Backoff
from kraft.server.http_api.call import RestCall, WaitMs
from kraft.server.http_api.clients import PATIENCE, check_partition
from kraft.server.http_api.errors import RestCode, RestError, busy
from kraft.server.http_api.shown import SMALL_BYTES, ShownRecord, WantedFormat, aside, shown_content

LONGEST_THROTTLE: Final = 10.0
"""Seconds for which a read waits for its quota. A longer wait is left to the caller."""
_ENDS: Final = {"earliest": EARLIEST, "latest": LATEST}


class ReadQuery(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The parameters of a read."""

    offset: Annotated[
        str,
        Meta(pattern="^(earliest|latest|[0-9]{1,18})$(?!\\n)", description="A number, earliest or latest."),
    ]
    timeout_ms: WaitMs = 0
    max_records: Annotated[int, Meta(ge=1, le=10_000)] = 500
    max_bytes: Annotated[
        int, Meta(ge=1, le=1024 * 1024, description="The last record may exceed this size.")
    ] = 256 * 1024
    isolation: Literal["read_committed", "read_uncommitted"] = "read_uncommitted"
    format: WantedFormat = "json"

    @property
    def is_committed(self) -> bool:
        return self.isolation == "read_committed"


class ReadRecords(msgspec.Struct, frozen=True):
    """The result of a read."""

    records: list[ShownRecord]
    next_offset: Annotated[int, Meta(description="The offset for the next read.")]
    end_offset: Annotated[int, Meta(description="The end of the records that this isolation can read.")]


async def read(call: RestCall) -> web.StreamResponse:
    """Serve a read."""
    query = call.query(ReadQuery)
    now = asyncio.get_running_loop().time
    place = TopicPartition(call.path["topic"], int(call.path["partition"]))
    deadline = now() + query.timeout_ms / 1000
    async with asyncio.timeout_at(deadline + PATIENCE):
        check_partition(await call.client.topic(place.topic), place.partition)
        offset = await _first_offset(call, place, query)
        while True:
            result = await _fetch(call, place, query, offset, deadline)
            data = cast("Received", result.records).view
            call.memory.check(call.principal)
            with call.memory.holding(call.principal, len(data)):
                is_small = len(data) <= SMALL_BYTES and not any(
                    header.compression for _, header in headers(data)
                )
                found = await aside(partial(_records, place, query, offset, result), is_small=is_small)
            if found.records or now() >= deadline:
                break
            offset = found.next_offset
    call.check_login()
    return await call.reply(found)


async def _first_offset(call: RestCall, place: TopicPartition, query: ReadQuery) -> int:
    if query.offset not in _ENDS:
        return int(query.offset)
    lookup = OffsetLookup(call.client.cluster, PATIENCE, committed_only=query.is_committed)
    return (await lookup.by_time([place], _ENDS[query.offset]))[place].offset


async def _fetch(
    call: RestCall, place: TopicPartition, query: ReadQuery, offset: int, deadline: float
) -> FetchResult:
    """Fetch until a leader serves the fetch."""
    cluster = call.client.cluster
    backoff = Backoff()
    leader: Leader | None = None
    with call.client.own_connections() as purpose:
        while True:
            await call.client.topic(place.topic)  # raises after a deletion
            leader = await cluster.leader(*place, not_before=leader)
            wait_ms = max(0, math.ceil((deadline - asyncio.get_running_loop().time()) * 1000))
            wanted = FetchPartition(*place, leader.epoch, offset, -1, -1, query.max_bytes)
            request = FetchRequest(
                replica_id=-1,
                max_wait_ms=wait_ms,
                min_bytes=1,
                max_bytes=query.max_bytes,
                isolation_level=int(query.is_committed),
                session_id=0,
                session_epoch=-1,
                partitions=[wanted],
                forgotten=[],
                rack_id="",
            )
            with suppress(*CONNECTION_FAILURES):  # the link to a silent leader closes
                connection = await cluster.connection(leader.node_id, purpose)
                if result := _served(await connection.send(ApiKey.FETCH, request), place, offset):
                    return result
            await backoff.pause()


def _served(response: FetchResponse, place: TopicPartition, offset: int) -> FetchResult | None:
    """The result, or None if the fetch must be repeated."""
    if response.throttle_ms > LONGEST_THROTTLE * 1000:
        raise busy("The caller is over its quota", math.ceil(response.throttle_ms / 1000))
    if response.throttle_ms or not response.results:
        return None
    code = ErrorCode.of(response.results[0].error_code)
    name = f"{place.topic}-{place.partition}"
    if code is ErrorCode.OFFSET_OUT_OF_RANGE:
        reason = f"{name} has no offset {offset}. Begin again at earliest or latest."
        raise RestError(RestCode.OFFSET_OUT_OF_RANGE, reason)
    if code and (not code.retriable or code is ErrorCode.CORRUPT_MESSAGE):
        raise KafkaError(code, f"cannot read {name}")
    return None if code else response.results[0]


def _records(place: TopicPartition, query: ReadQuery, offset: int, result: FetchResult) -> ReadRecords:
    packed = Packed(cast("Received", result.records).view, result.aborted)
    decoded = unpack(packed, offset, query.max_bytes, committed_only=query.is_committed, lazy=True)[0]
    end = result.last_stable_offset if query.is_committed else result.high_watermark
    records: list[ShownRecord] = []
    size = 0
    for decoded_record in decoded.records:
        if len(records) == query.max_records or size >= query.max_bytes:
            return ReadRecords(records, decoded_record.offset, end)
        size += record_size(decoded_record.key, decoded_record.value)
        content = shown_content(
            decoded_record.key, decoded_record.value, decoded_record.headers, query.format
        )
        records.append(
            record := ShownRecord(
                place.topic, place.partition, decoded_record.offset, decoded_record.timestamp, *content
            )
        )
        size += headers_size([(header.name, header.value) for header in record.headers])
    return ReadRecords(records, decoded.next_offset, end)
