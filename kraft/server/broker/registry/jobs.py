"""The work that needs a parser. Jobs and their results travel as bytes, to a worker and back."""

import hashlib
from functools import lru_cache
from typing import Final

import msgspec
from msgspec import Struct

from coordinator.schemas.registering import Parsed
from coordinator.schemas.values import Forms, Source
from kraft.schemas.avro.schema import AvroSchema
from kraft.schemas.limits import checked_size
from kraft.schemas.parsing import parse
from kraft.schemas.reading import ValueReader, value_reader
from kraft.schemas.schema import (
    Direction,
    Finding,
    InvalidSchemaError,
    MissingExtraError,
    Schema,
    SchemaType,
    Verdict,
)
from kraft.schemas.writing import MISFITS, ValueWriter, value_writer

MAX_FINDINGS: Final = 50
MAX_MESSAGE_LENGTH: Final = 1000
MAX_DOCUMENT_BYTES: Final = 32 * 1024 * 1024
NO_PARSER: Final = 0
"""The result of a job whose format needs an extra that is not installed."""


class Parse(Struct, frozen=True, tag=True):
    """Gives `Parsed`."""

    source: Source
    normalize: bool = False


class Check(Struct, frozen=True, tag=True):
    """Gives the `Findings` of a schema as the successor of version `number`."""

    source: Source
    old: Source
    number: int
    level: str
    lenient: bool


class Serialize(Struct, frozen=True, tag=True):
    """Gives a Protobuf schema's descriptor in base64, or an Avro schema that needs no references."""

    source: Source


class Write(Struct, frozen=True, tag=True):
    """Gives the `WrittenValues` of JSON documents, in at most `max_bytes`."""

    source: Source
    documents: list[bytes | None]
    max_bytes: int


class WrittenValues(Struct, frozen=True):
    """The values before the first document that does not fit, and the reason for that document."""

    values: list[bytes | None]
    misfit: str = ""


class Read(Struct, frozen=True, tag=True):
    """Gives the `ReadValues` of encoded values. The last document may pass `max_bytes`."""

    source: Source
    values: list[bytes]
    max_bytes: int


class ReadValues(Struct, frozen=True):
    """The JSON of the first values. If the next value does not fit the schema, `misfit` is the reason."""

    documents: list[bytes]
    misfit: str = ""


Job = Parse | Check | Serialize | Write | Read


class Findings(Struct, frozen=True):
    """A verdict, as lines."""

    refusals: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def digest(text: str) -> str:
    """The digest of a form. Unlike a GUID's MD5, it has no known collisions."""
    return hashlib.sha256(text.encode()).hexdigest()[:40]


def perform(job: bytes) -> bytes:
    """Do a job. The outcome is a pair: the result or None, and the reason why the schema is invalid."""
    try:
        return msgspec.msgpack.encode((_result(msgspec.msgpack.decode(job, type=Job)), ""))
    except (InvalidSchemaError, MissingExtraError, UnicodeError) as error:
        reason = str(error)[:MAX_MESSAGE_LENGTH].encode(errors="replace").decode()
        if isinstance(error, MissingExtraError):
            return msgspec.msgpack.encode((NO_PARSER, reason))
    except Exception as error:  # noqa: BLE001 - the root of every job; a worker has no log
        reason = f"the parser has failed with {error!a}"[:MAX_MESSAGE_LENGTH]
    return msgspec.msgpack.encode((None, reason))


def _result(job: Job) -> Parsed | Findings | WrittenValues | ReadValues | str:
    if isinstance(job, Read):
        return _read(job)
    if isinstance(job, Write):
        return _written(job)
    schema, flaw = _parsed(job.source)
    match job:
        case Parse():
            normalized = schema.normalized()
            text = normalized if job.normalize else schema.printed()
            checked_size(text)  # a later check must be able to parse the stored text
            resolved = _resolved_digest(schema) if job.source.referenced else ""
            forms = Forms(digest(text), digest(normalized), schema.record_names(), resolved)
            return Parsed(text, forms, flaw, schema.field_names())
        case Check():
            verdicts = _verdicts(schema, job)
            return Findings(
                _lines(job, [finding for verdict in verdicts for finding in verdict.refusals]),
                _lines(job, [finding for verdict in verdicts for finding in verdict.warnings]),
            )
        case Serialize() if isinstance(schema, AvroSchema):
            return schema.resolved()
        case Serialize():
            from kraft.schemas.protobuf.schema import ProtobufSchema

            assert isinstance(schema, ProtobufSchema)
            return schema.serialized()


def _resolved_digest(schema: Schema) -> str:
    try:
        return digest(schema.resolved(normalize=True)) if isinstance(schema, AvroSchema) else ""
    except InvalidSchemaError:  # the written-out text is invalid, so no client can send it
        return ""


def _written(job: Write) -> WrittenValues:
    write = _writer(job.source)
    values: list[bytes | None] = []
    size = 0
    for document in job.documents:
        try:
            value = document and write(document)
        except MISFITS as error:
            return WrittenValues(values, str(error)[:MAX_MESSAGE_LENGTH] or type(error).__name__)
        size += len(value or b"")
        if size > job.max_bytes:
            return WrittenValues(values, f"the encoded data exceeds {job.max_bytes:,} bytes")
        values.append(value)
    return WrittenValues(values)


def _read(job: Read) -> ReadValues:
    read = _reader(job.source)
    documents: list[bytes] = []
    size = 0
    for value in job.values:
        try:
            documents.append(read(value))
        except MISFITS as error:
            return ReadValues(documents, str(error)[:MAX_MESSAGE_LENGTH] or type(error).__name__)
        if len(documents[-1]) > MAX_DOCUMENT_BYTES:
            return ReadValues(documents[:-1], f"the JSON has more than {MAX_DOCUMENT_BYTES:,} bytes")
        size += len(documents[-1])
        if size >= job.max_bytes:
            break
    return ReadValues(documents)


@lru_cache(64)
def _reader(source: Source) -> ValueReader:
    return value_reader(SchemaType(source.schema_type), source.text, dict(source.referenced))


@lru_cache(64)
def _writer(source: Source) -> ValueWriter:
    return value_writer(SchemaType(source.schema_type), source.text, dict(source.referenced))


@lru_cache(2)
def _parsed(source: Source) -> tuple[Schema, str]:
    """A schema and its flaw."""
    arguments = SchemaType(source.schema_type), source.text, dict(source.referenced)
    try:
        return parse(*arguments), ""
    except InvalidSchemaError as error:
        return parse(*arguments, is_stored=True), str(error)[:MAX_MESSAGE_LENGTH]


def _verdicts(schema: Schema, job: Check) -> list[Verdict]:
    remedy = "Use another subject, or set the compatibility to NONE."
    if job.old.schema_type != job.source.schema_type:
        problem = f"the type changes from {job.old.schema_type} to {job.source.schema_type}"
        return [Verdict((Finding("schemaType", "SCHEMA_TYPE_CHANGED", problem, remedy),))]
    try:
        old, _ = _parsed(job.old)
    except InvalidSchemaError as error:  # an import keeps what another registry has accepted
        return [
            Verdict((Finding("schema", "OLD_SCHEMA_INVALID", f"the old text is invalid: {error}", remedy),))
        ]
    directions = (direction for direction in Direction if job.level.startswith((direction, "FULL")))
    return [schema.check(old, direction, lenient=job.lenient) for direction in directions]


def _lines(job: Check, findings: list[Finding]) -> tuple[str, ...]:
    lines = (
        f"Against version {job.number}: {finding}"[:MAX_MESSAGE_LENGTH] for finding in findings[:MAX_FINDINGS]
    )
    return tuple(dict.fromkeys(lines))
