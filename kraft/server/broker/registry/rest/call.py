"""One request as its handler sees it: checked parameters, and the common shapes of responses."""

import asyncio
import codecs
import re
from collections.abc import Iterable, MutableMapping
from typing import Any, Final

import msgspec

from coordinator.decision import LogRecord
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.finding import in_any_context
from coordinator.schemas.names import checked_scope, checked_subject, context_of
from coordinator.schemas.references import source_of
from coordinator.schemas.settings import unaliased
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import LATEST, MAX_NUMBER, Version
from kafkawire.access.acls import AclOperation
from kafkawire.steps import Steps
from kraft.server.broker.registry.parser import Parser
from kraft.server.broker.registry.rest.rights import Rights
from kraft.server.broker.registry.visit import Visit

MAX_LIST_BYTES: Final = 12 << 20
_FORMATS: Final = {"PROTOBUF": "serialized", "AVRO": "resolved"}
_INTEGER: Final = re.compile(r"-?[0-9]{1,18}")


def integer(text: str) -> int | None:
    """The number in a text, or None."""
    return int(text) if _INTEGER.fullmatch(text) else None


def version_number(text: str) -> int:
    """The version in a path, or LATEST. Raises RegistryError."""
    number = LATEST if text.lower() == "latest" else integer(text)
    if number is None or not (number == LATEST or 0 < number <= MAX_NUMBER):
        problem = f"The specified version {text[:40]!a} is not a valid version id."
        allowed = 'Allowed values are between [1, 2^31-1] and the string "latest"'
        raise RegistryError(Code.INVALID_VERSION, f"{problem} {allowed}")
    return number


def context_named(name: str) -> str:
    """The context that a path calls `.eu`, `eu` or `:.eu:`. Raises RegistryError."""
    return context_of(checked_scope(f":.{name.strip(':').removeprefix('.')}:"))


class Call(msgspec.Struct):
    """`context` is that of the URL's prefix. The methods raise RegistryError."""

    visit: Visit
    parser: Parser
    rights: Rights
    registering: MutableMapping[str, asyncio.Lock]
    """A lock for each subject with registrations, which would otherwise outdate each other's checks."""
    context: str
    query: dict[str, list[str]]
    body: bytes
    warnings: tuple[str, ...] = ()

    @property
    def shard(self) -> RegistryShard:
        return self.visit.shard

    def text(self, name: str, default: str = "") -> str:
        """A parameter of the query."""
        return self.query.get(name, [default])[0]

    def flag(self, name: str) -> bool:
        """Whether a parameter is `true`, in any case."""
        return self.text(name).lower() == "true"

    def decoded[T](self, shape: type[T], code: Code) -> T:
        """The body. `code` refuses JSON of another shape."""
        try:
            return msgspec.json.decode(self.body.removeprefix(codecs.BOM_UTF8), type=shape, strict=False)
        except msgspec.ValidationError as error:
            raise RegistryError(code, f"The body is not valid: {str(error)[:200]}") from None
        except (msgspec.DecodeError, ValueError, RecursionError) as error:
            raise RegistryError(Code.BAD_REQUEST, f"The body is not valid: {str(error)[:200]}") from None

    def scope(self, name: str) -> str:
        """The subject or context of a name."""
        return checked_scope(name, self.context)

    def subject(self, name: str, needs: AclOperation | None = AclOperation.DESCRIBE) -> str:
        """The subject that a name or an alias stands for."""
        subject = unaliased(self.shard, checked_subject(name, self.context))
        if needs is not None:
            self.rights.require(needs, subject)
        return subject

    def read_subject(self, name: str, needs: AclOperation | None = AclOperation.DESCRIBE) -> str:
        """Like `subject`, but a deserializer finds a subject in any context, as it finds an id.

        Deserializers ask with `deleted=true`. A tool that asks whether a subject exists must find no other.
        """
        subject = self.subject(name, needs)
        searches = self.flag("deleted") and not name.startswith(":.")
        return in_any_context(self.shard, subject) if searches else subject

    def change(self, needs: AclOperation, scope: str, description: str, records: list[LogRecord]) -> None:
        """Check the caller's right, write the records, and then write the change into the audit log.

        A write that fails in a failover is repeated. Its line comes last, so that a change has one line.
        """
        self.rights.require(needs, scope)
        self.visit.write(records)
        self.rights.require(needs, scope, description)

    def shows(self, version: Version) -> bool:
        """Whether the parameters `deleted` and `deletedOnly` select a version."""
        if version.is_deleted:
            return self.flag("deleted") or self.flag("deletedOnly")
        return not self.flag("deletedOnly")

    def described(self, version: Version) -> dict[str, Any]:
        """A version with its schema."""
        if (stored := self.shard.schemas.get(version.schema_id)) is None:  # deleted during this request
            raise RegistryError(Code.NO_SCHEMA, f"Schema {version.schema_id.number} not found")
        place = {"subject": version.subject, "version": version.number, "id": version.schema_id.number}
        deleted = {"deleted": True} if version.is_deleted else {}
        return {**place, "guid": stored.guid, **msgspec.to_builtins(stored.content), **deleted}

    async def formatted(self, version: Version) -> dict[str, Any]:
        """Like `described`, in the `format` of the query."""
        described = self.described(version)
        content = self.shard.schemas[version.schema_id].content
        if _FORMATS.get(content.schema_type) == self.text("format").lower():
            source = source_of(self.shard, version.schema_id.context, content)
            described["schema"] = await self.parser.serialize(source)
        return described

    async def page(self, items: Iterable[object]) -> bytes:
        """The part of a list that `offset` and `limit` select, as JSON.

        The list is made in steps, one for each item. A caller gives None in place of an item that it leaves
        out, so that a long run of hidden subjects cannot hold the event loop.
        """
        offset = integer(self.text("offset") or "0")
        limit = integer(self.text("limit") or "-1")
        if offset is None or limit is None:
            raise RegistryError(Code.BAD_REQUEST, "offset and limit must be numbers.")
        return await self.visit.turns.finish(_encoded(items, offset, limit if limit > 0 else MAX_NUMBER))


def _encoded(items: Iterable[object], offset: int, limit: int) -> Steps[bytes]:
    parts: list[bytes] = []
    size = 0
    skipped = 0
    for item in items:
        if item is not None and skipped < offset:
            skipped += 1
        elif item is not None:
            parts.append(msgspec.json.encode(item))
            size += len(parts[-1])
            if size > MAX_LIST_BYTES:
                raise RegistryError(
                    Code.TOO_LARGE, f"The list is too long. Use limit={len(parts) - 1} and offset."
                )
            if len(parts) == limit:
                break
        yield
    return b"[%b]" % b",".join(parts)
