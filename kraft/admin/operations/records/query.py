"""The description of a search: a range of a topic, a filter, and the formats of keys and values."""

import re
import time
from enum import StrEnum
from typing import Final, Literal

import msgspec

from kraft.admin.operations.errors import OperationError, invalid
from kraft.admin.operations.units import is_meant_as_time, parse_time_ms

MAX_LAST: Final = 1_000_000
ALL_TIMES: Final = range(-(2**63), 2**63)


class RecordPosition(msgspec.Struct, frozen=True):
    """A bound of a range in each partition. `before_end` counts offsets back from the partition's end.

    A time (ms) is a condition on each record's timestamp, since timestamps need not be sorted. `first_since`
    is no condition: as a start, it is the offset of the first record from that time on.
    """

    kind: Literal["beginning", "end", "offset", "time", "first_since", "before_end"]
    value: int = 0

    @property
    def may_move(self) -> bool:
        """Whether the same words, like `end` or `2h ago`, may name a later offset in a later run."""
        return self.kind in ("time", "first_since", "end", "before_end")


BEGINNING: Final = RecordPosition("beginning")
END: Final = RecordPosition("end")


def parse_position(text: str) -> RecordPosition:
    """Read `beginning`, `end`, an offset or a time. A bare number is an offset; `-10` counts from the end."""
    words = text.strip().lower()
    if words in ("beginning", "start", "earliest"):
        return BEGINNING
    if words in ("end", "tail", "latest"):
        return END
    if re.fullmatch(r"[0-9]{1,18}", words):
        return RecordPosition("offset", int(words))
    if re.fullmatch(r"-[0-9]{1,18}", words):
        return RecordPosition("before_end", -int(words))
    try:
        return RecordPosition("time", parse_time_ms(text, time.time_ns() // 1_000_000))
    except OperationError:
        if is_meant_as_time(text):
            raise
        advice = "Write beginning, end, an offset, -10, or a time like '2h ago' or 2025-01-31T14:30:00Z."
        raise invalid(f"{text!r} is not a position", advice) from None


class ValueFormat(StrEnum):
    """The format of keys or values. AUTO recognises text, JSON, MessagePack and a registry's schemas.

    RAW parses nothing: the bytes are text or binary.
    """

    AUTO = "auto"
    TEXT = "text"
    JSON = "json"
    MSGPACK = "msgpack"
    AVRO = "avro"
    PROTOBUF = "protobuf"
    JSON_SCHEMA = "json-schema"
    INT = "int"
    HEX = "hex"
    RAW = "raw"


class Decoding(msgspec.Struct, frozen=True):
    """A format, with a local schema in place of the registry. `message` names a type of a Protobuf schema.

    `schema_file` is a path on this machine, and must not come from a remote caller.
    """

    format: ValueFormat = ValueFormat.AUTO
    schema_file: str | None = None
    message: str | None = None


class RecordFilter(msgspec.Struct, frozen=True):
    """Conditions on decoded records, which must all hold.

    - `key` is the whole key, in which `*` stands for any text.
    - `value` is a part of the value.
    - Each of `headers` is `name`, `name=value` with `*` as in the key, or `name~part`.
    - Each of `fields` is a path like `items[0].price`, alone or compared by =, !=, <, <=, >, >= or ~.
      Several of those may be joined by `&&` or by `||`.
    - `key_sha256` is the hexadecimal digest of the key's bytes, which names any key exactly.
    """

    key: str | None = None
    value: str | None = None
    headers: tuple[str, ...] = ()
    fields: tuple[str, ...] = ()
    key_sha256: str | None = None


class RecordQuery(msgspec.Struct, frozen=True):
    """A search from `start` to `until`, exclusive. No `partitions` means all partitions."""

    topic: str
    partitions: tuple[int, ...] = ()
    start: RecordPosition = BEGINNING
    until: RecordPosition = END
    last: int | None = None
    """Takes only this many matches from the range's end. The cursor then leads to older records."""
    newest_first: bool = False
    """Searches backwards, and yields each match at once."""
    limit: int | None = None
    """The number of matches after which the search stops."""
    follow: bool = False
    """Waits for new records after the range."""
    filter: RecordFilter = RecordFilter()
    key_decoding: Decoding = Decoding()
    value_decoding: Decoding = Decoding()
    uncommitted: bool = False
    """Includes the records of open and aborted transactions."""
    stable_only: bool = False
    """Ends before each partition's first open transaction, and does not wait for that transaction."""
    skip_undecodable: bool = False
    """Takes a record that the filter cannot decode for no match, instead of failing."""
    max_text: int | None = None
    """The number of characters at which decoded text is cut."""
    max_seconds: float | None = None
    """The time after which the search stops, and leaves the rest to its cursor."""
    cursor: str | None = None
    """Continues an earlier search, in place of `partitions` and of the offsets of `start` and `until`."""

    @property
    def timestamps(self) -> range:
        """The timestamps of the selected records."""
        return range(
            self.start.value if self.start.kind == "time" and self.start.value else ALL_TIMES.start,
            self.until.value if self.until.kind == "time" else ALL_TIMES.stop,
        )

    @property
    def is_backward(self) -> bool:
        """Whether the range is read from its end."""
        return self.newest_first or self.last is not None

    def check(self) -> None:
        """Raise OperationError for a number out of range, or for fields that contradict each other."""
        if self.last is not None and not 0 < self.last <= MAX_LAST:
            raise invalid(f"cannot take the last {self.last} records", f"Ask for 1 to {MAX_LAST:,} records.")
        if self.limit is not None and self.limit < 1:
            raise invalid(f"the limit is {self.limit}", "Ask for one record or more.")
        if self.uncommitted and self.stable_only:
            raise invalid("open transactions cannot be both included and left out", "Choose one of the two.")
        if self.follow and self.until != END:
            raise invalid("a search with an end cannot follow new records", "Leave out one of the two.")
