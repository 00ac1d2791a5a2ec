"""Encodes the keys and values that a person writes as text or JSON. The inverse of `decoding`."""

import codecs
import re
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, Self

import msgspec

from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import invalid, translated, unusable
from kraft.admin.operations.records.decoding.values import MALFORMED, json_text
from kraft.admin.operations.records.query import Decoding, ValueFormat
from kraft.admin.operations.safe_text import shortened
from kraft.admin.operations.target import REGISTRY_URL, Target
from kraft.schemas.prefix import prefix_of

if TYPE_CHECKING:
    from kraft.admin.operations.records.columns import ColumnTypes
    from kraft.admin.operations.records.decoding.schemas import SchemaCodec

_LONGEST_REASON: Final = 400


def _integer(text: bytes) -> bytes:
    if not re.fullmatch(rb"[+-]?[0-9]{1,19}", text) or not -(2**63) <= int(text) < 2**63:
        raise ValueError("expected a 64-bit integer")
    return int(text).to_bytes(8, signed=True)


_WITHOUT_SCHEMA: Final[dict[ValueFormat, Callable[[bytes], bytes] | None]] = {
    **dict.fromkeys((ValueFormat.AUTO, ValueFormat.TEXT, ValueFormat.RAW)),
    ValueFormat.JSON: lambda text: json_text(text).encode(),
    ValueFormat.MSGPACK: lambda text: msgspec.msgpack.encode(msgspec.json.decode(text)),
    ValueFormat.INT: lambda text: _integer(text.strip()),
    ValueFormat.HEX: lambda text: bytes.fromhex(text.decode().strip().removeprefix("0x")),
}
"""None keeps the bytes."""


class SchemaChoice(NamedTuple):
    """A registry's subject, with a version in place of the latest. `is_named` means that the user chose."""

    subject: str
    version: int | None = None
    is_named: bool = False


class ValueEncoder:
    """Encodes either keys or values.

    With a registry, each value begins with its schema's id. A schema file that the subject lacks has no id
    yet: `encode` then only checks values, until `register` has been awaited.
    """

    def __init__(
        self, form: ValueFormat, write: Callable[[bytes], bytes] | None, prefix: bytes = b""
    ) -> None:
        self.format = form
        self.notes: tuple[str, ...] = ()
        """Warnings about the schema."""
        self.columns: Callable[[], ColumnTypes] = dict
        """The types of the schema's fields."""
        self._write = write
        self._prefix = prefix
        self._register: Callable[[], Awaitable[tuple[bytes, str]]] | None = None

    @classmethod
    async def load(cls, target: Target, decoding: Decoding, choice: SchemaChoice) -> Self:
        """Load the format's schema, from its file or else from the registry; raises OperationError."""
        form = decoding.format
        path = decoding.schema_file
        if path is None and form in _WITHOUT_SCHEMA:
            if choice.is_named or decoding.message:
                advice = "Name the format too: avro, protobuf, json-schema, or a schema file."
                raise invalid("a schema is chosen for a format without schemas", advice)
            return cls(form, _WITHOUT_SCHEMA[form])
        if path is not None and choice.version is not None:
            raise invalid("a schema file and a version cannot be used together", "Pass one of them.")
        try:
            with translated():
                if path is not None:
                    return await cls._of_file(target, Path(path), decoding, choice)
                return await cls._of_registry(target, decoding, choice)
        except MALFORMED as error:
            advice = "Check the schema, and the name of the message if it has several."
            raise unusable(f"the schema of {path or choice.subject}", error, advice) from error

    @classmethod
    async def _of_registry(cls, target: Target, decoding: Decoding, choice: SchemaChoice) -> Self:
        from kraft.admin.operations.records.decoding.schemas import stored_schema
        from kraft.admin.operations.schemas.subjects import require_version, summary_of

        form = decoding.format
        if not await target.has_registry():
            raise invalid(f"{form} needs a schema", f"Name a schema file, or pass -X {REGISTRY_URL}=URL.")
        stored = await require_version(
            target, choice.subject, choice.version, "To register a schema, pass its file as the format."
        )
        if (found := summary_of(choice.subject, stored).format) != form:
            reason = f"subject {choice.subject!r} has a schema of {found}, not of {form}"
            raise invalid(reason, f"Use the format {found}, or name another subject.")
        codec = await stored_schema(target.registry, stored, decoding.message)
        return cls._of_codec(codec, decoding, prefix_of(stored.id) + codec.preamble())

    @classmethod
    async def _of_file(cls, target: Target, path: Path, decoding: Decoding, choice: SchemaChoice) -> Self:
        from kraft.admin.operations.records.decoding.schemas import local_schema, stored_schema
        from kraft.admin.operations.schemas.changes import (
            apply_registration,
            plan_registration,
            version_with_references,
        )

        if stored := await version_with_references(target, choice.subject, path, decoding.format):
            return cls._of_codec(await stored_schema(target.registry, stored), decoding, prefix_of(stored.id))
        codec = await local_schema(path, decoding.format, decoding.message)
        preamble = codec.preamble()
        if not target.has_registry_url and not choice.is_named:
            bare = cls._of_codec(codec, decoding, b"")
            if not await target.has_registry():
                return bare
            # The readers of a topic without a subject may expect bare values only.
            if not await target.registry.versions(choice.subject):
                command = shell_safe(t"kraft schemas register {choice.subject} {path}")
                bare.notes = (f"the topic has no subject, so no schema id is written; see `{command}`",)
                return bare
        plan = await plan_registration(target, choice.subject, codec.schema())

        async def register() -> tuple[bytes, str]:
            done = await apply_registration(target, plan, codec.schema())
            return prefix_of(
                done.id or 0
            ) + preamble, f"registered {path} in {plan.subject} with id {done.id}"

        encoder = cls._of_codec(codec, decoding, prefix_of(plan.id or 0) + preamble)
        encoder._register = register if plan.is_new else None
        encoder.notes = plan.notes
        return encoder

    @classmethod
    def _of_codec(cls, codec: SchemaCodec, decoding: Decoding, prefix: bytes) -> Self:
        if decoding.message and codec.format is not ValueFormat.PROTOBUF:
            raise invalid(f"{codec.format} has no messages to choose from", "Leave out the message's name.")
        encoder = cls(codec.format, codec.write, prefix)
        encoder.columns = codec.columns
        return encoder

    @property
    def checks(self) -> bool:
        """Whether `encode` does anything."""
        return self._write is not None

    @property
    def translates(self) -> bool:
        """Whether the stored bytes differ from the text that is written."""
        return self.checks and self.format is not ValueFormat.JSON

    @property
    def has_prefix(self) -> bool:
        """Whether each value begins with its schema's id."""
        return bool(self._prefix)

    @property
    def is_registered(self) -> bool:
        """Whether `encode` gives the final bytes."""
        return self._register is None

    async def register(self) -> str | None:
        """Register a new schema file, and return the words for that change; raises OperationError."""
        if self._register is None:
            return None
        self._prefix, change = await self._register()
        self._register = None
        return change

    def encode(self, text: bytes | None, what: str = "value") -> bytes | None:
        """Encode a key or a value; raises OperationError. A tombstone stays None."""
        if text is None or self._write is None:
            return text
        try:
            return self._prefix + self._write(text.removeprefix(codecs.BOM_UTF8))
        except MALFORMED as error:
            reason = shortened(f"the {what} cannot be written as {self.format}: {error}", _LONGEST_REASON)
            raise invalid(reason, "Correct the input, or name another format.") from None
