"""The Fetch response as a broker writes it. See `kafkawire.fetch`."""

from collections.abc import Iterator, Sequence
from struct import Struct
from typing import NamedTuple, Protocol

from kafkawire.codec.primitives import TopicRef, compact_string
from kafkawire.codec.topic_arrays import write_topics
from kafkawire.codec.varints import unsigned
from kafkawire.frequent.endpoints import NodeEndpoint, encode_endpoints
from kafkawire.steps import Steps

_SESSIONS = 7
_FLEXIBLE = 12
_NODE_ENDPOINTS = 16

_INT32 = Struct(">i")
_HEAD_4 = Struct(">iii")  # correlation id, throttle time, topics
_HEAD_7 = Struct(">iihii")  # error code and session id before the topics
_HEAD_FLEXIBLE = Struct(">ixihi")  # with the header's empty tags, without the topics
_HEAD_12 = Struct(">iiBihiB")  # with the frame size in front, and topics + 1 at the end
_RESULT_4 = Struct(">ihqq")
_RESULT_5 = Struct(">ihqqq")
_SINGLE_12 = Struct(
    ">BihqqqBi"
)  # partitions + 1, the partition up to and including the preferred read replica
_RESULT_12 = Struct(">ihqqq")
_ABORTED = Struct(">qq")
_DIVERGING = Struct(">BBiqB")  # tag 0, 13 bytes: epoch, end offset, no tags
_LEADER = Struct(">BBiiB")  # tag 1, 9 bytes: leader id, epoch, no tags
_END_OF_SINGLE = b"\x00\x00\x00"  # no tags: of the partition, the topic, the response
_REST_OF_SINGLE_12 = _HEAD_12.size - 4 + _SINGLE_12.size + len(_END_OF_SINGLE)


class Payload(Protocol):
    """Records that are sent as they are. `size` is their number of bytes; 0 means none."""

    @property
    def size(self) -> int: ...


class FetchResult(NamedTuple):
    """The result for one partition.

    `aborted` lists (producer id, first offset) of aborted transactions; None unless the client uses
    read_committed. `preferred_read_replica` is -1 if unset. `leader` is (leader id, leader epoch) for a
    client that asked the wrong broker.
    `diverging_epoch` is (epoch, end offset) for a client that has read records which the log no longer has.
    Versions before 12 omit both.
    """

    topic: TopicRef
    partition: int
    error_code: int
    high_watermark: int
    last_stable_offset: int
    log_start_offset: int
    aborted: Sequence[tuple[int, int]] | None
    preferred_read_replica: int
    records: Payload
    leader: tuple[int, int] | None
    diverging_epoch: tuple[int, int] | None = None


def encode_fetch_response(
    version: int,
    correlation_id: int,
    results: Sequence[FetchResult],
    *,
    throttle_ms: int = 0,
    error_code: int = 0,
    session_id: int = 0,
    endpoints: Sequence[NodeEndpoint] = (),
) -> list[bytes | Payload]:
    """Encode a frame as a list of parts. The first part starts with the frame's size.

    Payload objects take the place of their bytes; empty payloads are omitted. Consecutive results of a topic
    share one topic entry. The caller must keep the frame below 2 GiB. Versions before 7 omit `error_code` and
    `session_id`; versions before 16 omit `endpoints`.
    """
    if version >= _FLEXIBLE and len(results) == 1:
        topic, index, error, high, stable, log_start, aborted, preferred, records, leader, diverging = (
            results[0]
        )
        if not aborted and leader is None and diverging is None and not endpoints:
            size = records.size
            name = compact_string(topic) if isinstance(topic, str) else topic
            middle = _SINGLE_12.pack(2, index, error, high, stable, log_start, aborted is not None, preferred)
            length = unsigned(size + 1)
            head = (
                _HEAD_12.pack(
                    _REST_OF_SINGLE_12 + len(name) + len(length) + size,
                    correlation_id,
                    0,
                    throttle_ms,
                    error_code,
                    session_id,
                    2,
                )
                + name
                + middle
                + length
            )
            return [head, records, _END_OF_SINGLE] if size else [head + _END_OF_SINGLE]
    parts = _FrameParts(version)
    for topics in parts.write(results):
        parts.topics = topics
    return parts.finish(correlation_id, throttle_ms, error_code, session_id, endpoints)


def encode_fetch_response_in_steps(
    version: int,
    correlation_id: int,
    results: Sequence[FetchResult],
    *,
    throttle_ms: int = 0,
    error_code: int = 0,
    session_id: int = 0,
    endpoints: Sequence[NodeEndpoint] = (),
) -> Steps[list[bytes | Payload]]:
    """Encode like `encode_fetch_response`, and yield after every few partitions."""
    parts = _FrameParts(version)
    for topics in parts.write(results):
        parts.topics = topics
        yield
    return parts.finish(correlation_id, throttle_ms, error_code, session_id, endpoints)


def readdress(version: int, first_part: bytes, correlation_id: int, session_id: int) -> bytes:
    """The first part of an encoded response, with another correlation id and session id."""
    front = first_part[:4] + _INT32.pack(correlation_id)
    if version < _SESSIONS:
        return front + first_part[8:]
    at = 15 if version >= _FLEXIBLE else 14  # behind the header, the throttle time and the error code
    return front + first_part[8:at] + _INT32.pack(session_id) + first_part[at + 4 :]


def _tags(diverging: tuple[int, int] | None, leader: tuple[int, int] | None) -> bytes:
    """The tagged fields of a partition."""
    tags = [] if diverging is None else [_DIVERGING.pack(0, 13, *diverging, 0)]
    if leader is not None:
        tags.append(_LEADER.pack(1, 9, *leader, 0))
    return unsigned(len(tags)) + b"".join(tags)


class _FrameParts:
    """Collects bytes and payloads in order. `out` has the bytes after the last payload."""

    def __init__(self, version: int) -> None:
        self.out = bytearray()
        self.topics = 0
        self._version = version
        self._finished: list[bytes | Payload] = []
        self._total = 0

    def write(self, results: Sequence[FetchResult]) -> Iterator[int]:
        """See `write_topics`."""
        compact = self._version >= _FLEXIBLE
        return write_topics(
            results, self.out, self._write_flexible if compact else self._write_plain, compact=compact
        )

    def _write_flexible(self, results: list[FetchResult]) -> None:
        out = self.out
        for (
            _,
            index,
            error,
            high,
            stable,
            log_start,
            aborted,
            preferred,
            records,
            leader,
            diverging,
        ) in results:
            out += _RESULT_12.pack(index, error, high, stable, log_start)
            if aborted is None:
                out.append(0)
            else:
                out += unsigned(len(aborted) + 1)
                for transaction in aborted:
                    out += _ABORTED.pack(*transaction) + b"\x00"
            out += _INT32.pack(preferred) + unsigned(records.size + 1)
            if records.size:
                self._add_payload(records)
            out += b"\x00" if leader is None and diverging is None else _tags(diverging, leader)

    def _write_plain(self, results: list[FetchResult]) -> None:
        out = self.out
        for _, index, error, high, stable, log_start, aborted, preferred, records, _, _ in results:
            if self._version >= 5:
                out += _RESULT_5.pack(index, error, high, stable, log_start)
            else:
                out += _RESULT_4.pack(index, error, high, stable)
            if aborted is None:
                out += b"\xff\xff\xff\xff"
            else:
                out += _INT32.pack(len(aborted))
                for transaction in aborted:
                    out += _ABORTED.pack(*transaction)
            if self._version >= 11:
                out += _INT32.pack(preferred)
            out += _INT32.pack(records.size)
            if records.size:
                self._add_payload(records)

    def _add_payload(self, payload: Payload) -> None:
        self._finished += (bytes(self.out), payload)
        self._total += len(self.out) + payload.size
        self.out.clear()

    def finish(
        self,
        correlation_id: int,
        throttle_ms: int,
        error_code: int,
        session_id: int,
        endpoints: Sequence[NodeEndpoint],
    ) -> list[bytes | Payload]:
        """All parts, with the fields before and after the topics."""
        if self._version >= _FLEXIBLE:
            head = _HEAD_FLEXIBLE.pack(correlation_id, throttle_ms, error_code, session_id)
            head += unsigned(self.topics + 1)
            has_endpoints = endpoints and self._version >= _NODE_ENDPOINTS
            self.out += encode_endpoints(endpoints) if has_endpoints else b"\x00"
        elif self._version >= _SESSIONS:
            head = _HEAD_7.pack(correlation_id, throttle_ms, error_code, session_id, self.topics)
        else:
            head = _HEAD_4.pack(correlation_id, throttle_ms, self.topics)
        head = _INT32.pack(len(head) + self._total + len(self.out)) + head
        if not self._finished:
            return [head + self.out]
        first = self._finished[0]
        assert isinstance(first, bytes)
        self._finished[0] = head + first
        if self.out:
            self._finished.append(bytes(self.out))
        return self._finished
