"""Encodes the records of `kraft produce`, asks before tombstones, and writes or counts the records."""

from typing import Final

from msgspec.structs import replace

from cli.frame.invocation import Invocation
from kraft.admin.operations.records.encoders import ValueEncoder
from kraft.admin.operations.records.producing import RecordDraft, TopicWriter
from kraft.admin.operations.records.write_checks import WriteCheck
from kraft.schemas.prefix import KEY_ID_HEADER, VALUE_ID_HEADER

_MAX_WARNINGS: Final = 20


class RecordSink:
    """Writes records, and prints each doubt about them once. A preview only counts the records."""

    def __init__(
        self,
        session: Invocation,
        writer: TopicWriter,
        check: WriteCheck,
        keys: ValueEncoder,
        values: ValueEncoder,
    ) -> None:
        self.writer = writer
        self.check = check
        self.count = 0
        self.warned: list[str] = []
        self.encoded = [part for part, codec in (("key", keys), ("value", values)) if codec.translates]
        """The parts of a record whose stored bytes differ from the input."""
        self._session = session
        self.keys = keys
        self.values = values
        self._is_plain = not (keys.checks or values.checks)
        self._is_registered = keys.is_registered and values.is_registered
        self._may_delete = False
        self._is_vetted = False

    def allow_tombstones(self, subject: str) -> None:
        """Pass the gate for deleting keys, once; raises OperationError."""
        if not self._may_delete:
            self._session.proceeds(f"delete {subject}")
            self._may_delete = True

    async def vet(self, draft: RecordDraft) -> None:
        """Raise the OperationError that `send` would raise, and write nothing."""
        self.check.see(self._prepared(draft))
        self._is_vetted = True

    async def send(self, draft: RecordDraft) -> None:
        """Encode and queue a record. A new schema is registered once a record has fitted it."""
        record = self._prepared(draft)
        if not self._is_vetted:
            self.check.see(record)
        if not self._session.is_preview:
            if not self.count:
                await self.require_harmless()
            if not self._is_registered:
                await self._register()
                record = self._prepared(draft)
            await self.writer.send(record)
        self.count += 1
        self.warn(*self.check.notes)

    async def require_harmless(self) -> None:
        """Raise OperationError for the records so far: all of a file or of arguments, or a pipe's first."""
        self.check.require_room()
        await self.check.require_placement()

    def warn(self, *doubts: str) -> None:
        """Print the new doubts, up to a limit."""
        for doubt in doubts:
            if doubt not in self.warned and len(self.warned) < _MAX_WARNINGS:
                self.warned.append(doubt)
                self._session.warn(doubt)

    def _prepared(self, draft: RecordDraft) -> RecordDraft:
        self.writer.check(draft)
        if draft.value is None:
            self.allow_tombstones(f"keys of {self.writer.topic.name}")
        if self._is_plain:
            return draft
        # The schema in an exported header is not that of newly encoded bytes.
        is_stale = {KEY_ID_HEADER: self.keys.has_prefix, VALUE_ID_HEADER: self.values.has_prefix}
        headers = tuple(header for header in draft.headers if not is_stale.get(header[0]))
        key = self.keys.encode(draft.key, "key")
        value = self.values.encode(draft.value)
        return replace(draft, key=key, value=value, headers=headers)

    async def _register(self) -> None:
        for encoder in (self.keys, self.values):
            if change := await encoder.register():
                self._session.done(change)
                self._session.note(change)
        self._is_registered = True
