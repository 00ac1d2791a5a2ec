"""Replays the topic `_schemas` of Confluent's registry, Karapace and Redpanda.

Keys are compared by their meaning: a tombstone may have another order of fields, or another `magic`.
"""

from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.private.registry_values import Config, bare, context_of, qualified
from kraft.schemas.moving.snapshot import ForeignVersion, Snapshot

USUAL_TOPIC: Final = "_schemas"
MAX_UNREADABLE: Final = 1000
_SHIFTED: Final = "the records are not at Redpanda's offsets, as after a copy"
_MALFORMED: Final = (msgspec.DecodeError, ValueError, RecursionError)


class _Key(msgspec.Struct):
    keytype: str
    subject: str | None = None
    version: int | None = None
    seq: int | None = None
    """Redpanda's brokers race for an offset. A value counts only at the offset that its writer expected."""


class _Deletion(msgspec.Struct):
    version: int | None = None


class SchemasTopic:
    """Takes the records in their order, and keeps `snapshot`. Modes and associations are skipped."""

    def __init__(self) -> None:
        self.snapshot = Snapshot()
        self._unreadable: dict[object, str] = {}
        self._has_records = False
        self._has_valid = False
        self._has_value = False
        self._has_late = False

    def take(self, offset: int, key: bytes | None, value: bytes | None) -> None:
        """Apply a record. Like the registries themselves, this skips a record with a foreign key."""
        self._has_records = True
        try:
            parsed = msgspec.json.decode(key or b"", type=_Key)
        except _MALFORMED:
            return
        if value and parsed.seq is not None and parsed.seq != offset:
            if parsed.seq > offset:  # the loser of a race is late, and never early
                self._unreadable["seq"] = _SHIFTED
            self._has_late = True
            return
        self._has_value |= bool(value)
        self._has_valid = True
        subject = qualified(parsed.subject or "")
        meaning = parsed.keytype[:40], subject[:600], parsed.version
        self._unreadable.pop(meaning, None)
        try:
            self._apply(parsed, subject, value)
        except _MALFORMED as error:
            reason = f"the record of {subject[:200]!r} at offset {offset} is malformed: {str(error)[:200]}"
            self._unreadable[meaning if len(self._unreadable) < MAX_UNREADABLE else "more"] = reason

    def problem(self) -> str:
        """The reason why `snapshot` is not the whole registry, as a clause; empty if there is none."""
        if self._has_late and not self._has_value:  # races without any winner
            return _SHIFTED
        is_foreign = self._has_records and not self._has_valid
        return next(iter(self._unreadable.values()), "no record is a registry's" if is_foreign else "")

    def _apply(self, key: _Key, subject: str, value: bytes | None) -> None:
        snapshot = self.snapshot
        match key.keytype:
            case "SCHEMA" if value:
                snapshot.put(msgspec.json.decode(value, type=ForeignVersion).at(subject, key.version or 0))
            case "SCHEMA":
                snapshot.remove(subject, key.version or 0)
            case "CONFIG":
                snapshot.configure(subject, msgspec.json.decode(value, type=Config) if value else None)
            case "DELETE_SUBJECT" if value:
                last = msgspec.json.decode(value, type=_Deletion).version
                for number in tuple(snapshot.numbers.get(subject, ())):
                    if last is None or number <= last:
                        snapshot.put(replace(snapshot.versions[subject, number], is_deleted=True))
            case "CLEAR_SUBJECT" if value:
                self._clear(None if key.subject is None else subject)

    def _clear(self, scope: str | None) -> None:
        """Forget the soft-deleted versions of a subject or a context. None stands for all contexts."""
        snapshot = self.snapshot
        if scope and bare(scope):
            subjects = [scope]
        else:
            subjects = [subject for subject in snapshot.numbers if scope in (None, context_of(subject))]
        for subject in subjects:
            for number in sorted(snapshot.numbers.get(subject, ())):
                if snapshot.versions[subject, number].is_deleted:
                    snapshot.remove(subject, number)
