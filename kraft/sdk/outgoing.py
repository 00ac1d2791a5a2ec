"""Outgoing records: checks of their arguments, their encoded forms, and their position in the log."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, NamedTuple

from kraft.sdk.errors import UsageError

if TYPE_CHECKING:
    from kraft.client.producing.outbox import HeaderList

HeadersLike = Mapping[str, bytes | str | None] | Sequence[tuple[str, bytes | str | None]]
"""Headers as a mapping, or as pairs if a name repeats. Text is stored as UTF-8."""

_EPOCH = datetime.fromtimestamp(0, UTC)
_UNIX_SECONDS = range(10**9, 10**10)
"""Ten digits are seconds since 2001. As milliseconds they lie in early 1970, and expire at once."""


class EncodedRecord(NamedTuple):
    """A checked and serialized record. None leaves partition and timestamp to the producer."""

    topic: str
    value: bytes | None
    key: bytes | None = None
    headers: HeaderList | None = None
    partition: int | None = None
    timestamp_ms: int | None = None


class EncodedChunk(NamedTuple):
    """Consecutive records of `send_many`, in columns. `keys` is None if no record has a key."""

    topic: str
    values: Sequence[bytes | None]
    keys: Sequence[bytes | None] | None
    headers: HeaderList | None
    partition: int | None


class RecordMetadata(NamedTuple):
    """The position of an acknowledged record. `offset` is -1 if the broker has forgotten it after a retry."""

    topic: str
    partition: int
    offset: int

    @property
    def token(self) -> str:
        """The text to store for `cancel_delayed`. Unlike an offset, it never names another delayed record."""
        return f"{self.topic}:{self.partition}:{self.offset}"


class DelayedPosition(RecordMetadata):
    """The position of a delayed record. It unpacks into three fields like any other position."""

    key = b""
    """The record's unique key in the delay topic. Offsets repeat in a new cluster or a recreated topic."""

    @property
    def token(self) -> str:
        return f"{super().token}:{self.key.hex()}"


def encode_headers(headers: HeadersLike) -> HeaderList:
    """Copy headers into the producer's form; raises UsageError."""
    try:
        return [_header(pair) for pair in (headers.items() if isinstance(headers, Mapping) else headers)]
    except TypeError, ValueError:
        raise UsageError(f"headers={headers!r} is wrong. Map each name to bytes, str or None.") from None


def _header(pair: tuple[str, bytes | str | None]) -> tuple[str, bytes | None]:
    if isinstance(pair, str):
        raise TypeError("not a pair")
    name, content = pair
    str.encode(name)  # a wrong name must fail before it joins a batch
    if isinstance(content, str):
        return name, content.encode()
    return name, None if content is None else bytes(memoryview(content))


def checked_partition(partition: int | None) -> int | None:
    """Return a partition number or None; raises UsageError for anything else."""
    if partition is not None and (not isinstance(partition, int) or partition < 0):
        raise UsageError(
            f"partition={partition!r} is wrong. Pass an int of at least 0, or leave the argument out."
        )
    return partition


def epoch_ms(moment: datetime | int) -> int:
    """A moment in milliseconds since 1970. A naive datetime is local time. Raises UsageError."""
    if isinstance(moment, datetime):
        moment = (moment.astimezone(UTC) - _EPOCH) // timedelta(milliseconds=1)
    elif isinstance(moment, int) and _UNIX_SECONDS.start <= moment < _UNIX_SECONDS.stop:
        raise UsageError(
            f"The timestamp {moment} looks like seconds, and would mean early 1970. "
            "Pass milliseconds, or a datetime."
        )
    if not isinstance(moment, int) or not 0 <= moment < 1 << 63:
        raise UsageError(
            f"{moment!r} is not a timestamp. Pass a datetime, or milliseconds since 1970 as int."
        )
    return moment
