"""`kraft produce`."""

import os
from itertools import islice
from pathlib import Path
from typing import Annotated, Final, NamedTuple

import typer
from msgspec.structs import replace

from cli.commands.records.csv_input import CSV_SUFFIXES, CsvOptions
from cli.commands.records.csv_types import ColumnSurvey
from cli.commands.records.input_reading import send_input
from cli.commands.records.input_records import DraftMaker, InputFormat
from cli.commands.records.options import (
    PartitionerOption,
    RateOption,
    decoding_of,
    exclude,
    header_of,
    refuse_empty,
)
from cli.commands.records.sink import RecordSink
from cli.commands.records.written import counted_when_interrupted, show_written
from cli.frame.changes import Impact
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.options import TopicArgument
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.records.encoders import SchemaChoice, ValueEncoder
from kraft.admin.operations.records.partitioners import parse_partitioner
from kraft.admin.operations.records.producing import RecordDraft, TopicWriter
from kraft.admin.operations.records.query import ValueFormat
from kraft.admin.operations.records.scanning.fields import FieldCondition
from kraft.admin.operations.records.write_checks import WriteCheck
from kraft.admin.operations.safe_text import counted, shortened
from kraft.admin.operations.units import parse_time_ms
from kraft.client.producing.outbox import wall_clock_ms
from kraft.client.producing.partitioners import Partitioner

noun = Noun()

_NAMED_EXCEPTIONS: Final = 20

_ENCODING: Final = "Encoding"

_Values = Annotated[list[str] | None, typer.Argument(metavar="[VALUE]...", help="One value for each record")]
_File = Annotated[
    Path | None, typer.Option("--file", "-f", metavar="FILE", help="Read this file instead of stdin")
]
_Input = Annotated[
    InputFormat,
    typer.Option(
        "--input",
        "-i",
        metavar="FORMAT",
        help="lines, json (one value per line), records (exported by consume, kcat or rpk), csv, array, "
        "or whole (one record)",
    ),
]
_Delimiter = Annotated[
    str | None,
    typer.Option(
        "--delimiter",
        metavar="CHARACTER",
        help=r"The CSV delimiter; \t is a tab (default: detected from the header)",
    ),
]
_InferTypes = Annotated[
    bool | None,
    typer.Option(
        "--infer-types/--no-infer-types",
        help="Store the numbers, booleans and empty cells of CSV as such, or all cells as text (default)",
        show_default=False,
    ),
]
_Key = Annotated[str | None, typer.Option("--key", "-k", metavar="TEXT", help="The key of all records")]
_Separator = Annotated[
    str | None,
    typer.Option(
        "--key-separator", "-K", metavar="TEXT", help=r"Splits each line into key and value; \t is a tab"
    ),
]
_KeyField = Annotated[
    str | None,
    typer.Option("--key-field", metavar="PATH", help="Take the key from this JSON field or CSV column"),
]
_Headers = Annotated[
    list[str] | None, typer.Option("--header", "-H", metavar="NAME=VALUE", help="A header; can be repeated")
]
_Partition = Annotated[
    int | None, typer.Option("--partition", "-p", metavar="INDEX", help="The partition (default: by key)")
]
_Repartition = Annotated[bool, typer.Option("--repartition", help="Ignore the partitions in the input")]
_Timestamp = Annotated[
    str | None, typer.Option("--timestamp", metavar="TIME", help="A time like '2h ago', now, or ISO 8601")
]
_Tombstone = Annotated[
    bool, typer.Option("--tombstone", help="Write a null value, which deletes --key in a compacted topic")
]
_MayExpire = Annotated[
    bool, typer.Option("--allow-expired", help="Also write records that retention will delete at once")
]
_Format = Annotated[
    str,
    typer.Option(
        "--format",
        metavar="FORMAT",
        help="Encode values: avro, protobuf or json-schema by the registry; a schema file (.avsc, .json, "
        ".desc, .proto[:MESSAGE]); json, msgpack, int, or hex",
        rich_help_panel=_ENCODING,
    ),
]
_KeyFormat = Annotated[
    str,
    typer.Option(
        "--key-format",
        metavar="FORMAT",
        help="The format of keys, with the same choices as --format",
        rich_help_panel=_ENCODING,
    ),
]
_Subject = Annotated[
    str | None,
    typer.Option(
        "--subject",
        metavar="NAME",
        help="The values' subject (default: TOPIC-value)",
        rich_help_panel=_ENCODING,
    ),
]
_KeySubject = Annotated[
    str | None,
    typer.Option(
        "--key-subject",
        metavar="NAME",
        help="The keys' subject (default: TOPIC-key)",
        rich_help_panel=_ENCODING,
    ),
]
_Version = Annotated[
    int | None,
    typer.Option(
        "--schema-version",
        metavar="N",
        help="The version of the values' subject (default: latest)",
        rich_help_panel=_ENCODING,
    ),
]
_Message = Annotated[
    str | None,
    typer.Option("--message", metavar="NAME", help="The values' Protobuf message", rich_help_panel=_ENCODING),
]
_KeyMessage = Annotated[
    str | None,
    typer.Option(
        "--key-message", metavar="NAME", help="The keys' Protobuf message", rich_help_panel=_ENCODING
    ),
]


@noun.command(
    task="produce to {topic!r}",
    changes=True,
    examples=[
        """kraft produce orders '{"id": 7, "status": "new"}' --key order-7 --header source=shop""",
        "kraft consume orders --last 5 --file five.jsonl",
        "kraft produce orders --file five.jsonl --rate 100",
        """kraft produce orders '{"id": 8}' --format avro -X schema.registry.url=http://localhost:8081"""
        "  # needs a registry",
    ],
)
async def produce(
    session: Invocation,
    topic: TopicArgument,
    values: _Values = None,
    file: _File = None,
    form: _Input = InputFormat.AUTO,
    delimiter: _Delimiter = None,
    infers_types: _InferTypes = None,
    key: _Key = None,
    separator: _Separator = None,
    key_field: _KeyField = None,
    headers: _Headers = None,
    partition: _Partition = None,
    repartition: _Repartition = False,
    partitioner: PartitionerOption = None,
    timestamp: _Timestamp = None,
    tombstone: _Tombstone = False,
    may_expire: _MayExpire = False,
    rate: RateOption = None,
    value_format: _Format = "auto",
    subject: _Subject = None,
    version: _Version = None,
    message: _Message = None,
    key_format: _KeyFormat = "auto",
    key_subject: _KeySubject = None,
    key_message: _KeyMessage = None,
) -> None:
    """Write records from arguments, from the lines of stdin, or from a file.

    Each row of a .csv or .tsv file becomes a JSON object. Its cells are text, unless --infer-types or a
    schema types them.

    Blank lines are skipped. Arguments and files are checked before the first record is written. In a pipe, a
    bad line stops the command, after the lines before it have been written.
    """
    exclude({"values": values, "--file": file, "--tombstone": tombstone or None})
    exclude({"--key": key, "--key-separator": separator, "--key-field": key_field})
    exclude({"--partition": partition, "--partitioner": partitioner})
    exclude({"--input array": form is InputFormat.ARRAY or None, "values": values})
    is_csv = _is_csv(form, file, values, separator, {"--delimiter": delimiter, "--infer-types": infers_types})
    flags = _flags_draft(key, headers or [], partition, timestamp, tombstone=tombstone)
    split_at = _separator(form, separator)
    key_path = None if is_csv else _key_path(key_field)
    encodings = (
        _Encoding(key_format, key_subject, None, key_message),
        _Encoding(value_format, subject, version, message),
    )
    sink = await _open_sink(session, topic, rate, partitioner, encodings, may_expire=may_expire)
    file = None if file == Path("-") else file
    if is_csv and not tombstone:
        csv = _csv_options(sink, form, flags, delimiter, key_field, infers_types)
        await _write(session, sink, [], csv, file)
        _note_text_columns(session, csv)
        return
    repartition |= bool(partitioner)
    maker = DraftMaker(
        format=form,
        flags=flags,
        key_separator=split_at,
        key_field=key_path,
        repartition=repartition,
        on_doubt=sink.warn,
        encoded=sink.encoded,
    )
    drafts = [flags] if tombstone else [maker.of_value(os.fsencode(value)) for value in values or ()]
    if any(draft.value is None for draft in drafts):
        sink.allow_tombstones(f"keys of {topic}" if key is None else f"key {key!r} of {topic}")
    if form is InputFormat.AUTO and (name := next(filter(_names_input, values or ()), None)):
        advice = "Pass it with --file to read it, or pass --input lines to store this text."
        raise invalid(f"the value {name!r} names a file", advice)
    await _write(session, sink, drafts, maker, file)


class _Encoding(NamedTuple):
    """The flags that choose the format of keys, or of values."""

    format: str
    subject: str | None
    version: int | None
    message: str | None

    async def load(self, session: Invocation, usual_subject: str) -> ValueEncoder:
        refuse_empty("the subject", self.subject)
        decoding = decoding_of(self.format)
        if decoding.message and self.message:
            raise invalid(f"{self.format} already specifies a message", "Name the message once.")
        is_named = self.subject is not None or self.version is not None
        choice = SchemaChoice(self.subject or usual_subject, self.version, is_named)
        chosen = replace(decoding, message=decoding.message or self.message)
        encoder = await ValueEncoder.load(session.target, chosen, choice)
        session.warn(*encoder.notes)
        if not encoder.is_registered:
            session.proceeds(f"register {decoding.schema_file} in {choice.subject}")
        return encoder


async def _open_sink(
    session: Invocation,
    topic: str,
    rate: float | None,
    partitioner: str | None,
    encodings: tuple[_Encoding, _Encoding],
    *,
    may_expire: bool,
) -> RecordSink:
    named = None if partitioner is None else parse_partitioner(partitioner)
    hashing = named or Partitioner.MURMUR2
    try:
        check = await WriteCheck.prepare(session.target, topic, named, may_expire=may_expire)
    except OperationError as error:
        if error.kind is FailureKind.NOT_FOUND:  # producers of Kafka's clients may create a missing topic
            error.next_step += shell_safe(
                t" This command does not create topics: run `kraft topics create {topic}`."
            )
        raise
    keys = await encodings[0].load(session, f"{topic}-key")
    values = await encodings[1].load(session, f"{topic}-value")
    return RecordSink(session, TopicWriter(session.target, topic, rate, hashing), check, keys, values)


async def _write(
    session: Invocation,
    sink: RecordSink,
    drafts: list[RecordDraft],
    maker: DraftMaker | CsvOptions,
    file: Path | None,
) -> None:
    if not session.is_preview:
        session.proceeds("write records", Impact.ADDS)
    with counted_when_interrupted(session):
        async with sink.writer:
            for take in (sink.vet, sink.send):
                for draft in drafts:
                    await take(draft)
            if not drafts:
                await send_input(session, sink, maker, file)
            await sink.check.require_placement()  # for the later records of a pipe
    if session.is_preview:
        await sink.require_harmless()
        session.proceeds(f"write {counted(sink.count, 'record')} to {sink.writer.topic.name}", Impact.ADDS)
        sink.warn(*await sink.check.finish())
        return
    session.done(sink.writer.outcome)
    sink.warn(*await sink.check.finish())
    show_written(session, replace(sink.writer.report, notes=tuple(sink.warned)))


def _flags_draft(
    key: str | None, headers: list[str], partition: int | None, timestamp: str | None, *, tombstone: bool
) -> RecordDraft:
    if tombstone and key is None:
        raise invalid("--tombstone needs a key", "Pass --key.")
    pairs = (header_of("--header", header) for header in headers)
    return RecordDraft(
        None,
        None if key is None else os.fsencode(key),
        tuple((name, os.fsencode(value)) for name, value in pairs),
        partition,
        None if timestamp is None else parse_time_ms(timestamp, wall_clock_ms()),
    )


def _is_csv(
    form: InputFormat,
    file: Path | None,
    values: list[str] | None,
    separator: str | None,
    csv_flags: dict[str, object],
) -> bool:
    """Whether the flags or the file's name say CSV. With --key-separator, a .csv file is read as lines."""
    if form not in (InputFormat.AUTO, InputFormat.CSV):
        for name, value in csv_flags.items():
            exclude({f"--input {form}": True, name: value})
        return False
    if form is InputFormat.CSV or any(flag is not None for flag in csv_flags.values()):
        exclude({"CSV": True, "values": values, "--key-separator": separator})
        return True
    return file is not None and file.suffix.lower() in CSV_SUFFIXES and separator is None


def _csv_options(
    sink: RecordSink,
    form: InputFormat,
    flags: RecordDraft,
    delimiter: str | None,
    key_column: str | None,
    infers_types: bool | None,
) -> CsvOptions:
    types = sink.values.columns()
    if types and infers_types:
        raise invalid("the schema already gives each column its type", "Leave out --infer-types.")
    return CsvOptions(
        flags,
        _delimiter(delimiter),
        key_column,
        has_integer_keys=sink.keys.format is ValueFormat.INT,
        types=types,
        is_guessed=form is InputFormat.AUTO,
        survey=None if types or infers_types is False else ColumnSurvey(),
        infers_types=bool(infers_types),
    )


def _note_text_columns(session: Invocation, csv: CsvOptions) -> None:
    """Name the columns of numbers or dates that are stored as text."""

    def note(kind: str, columns: list[str], remedy: str) -> None:
        if columns:
            session.note(f"{kind} are stored as text in: {shortened(', '.join(columns), 100)}. {remedy}")

    if (survey := csv.survey) is None:
        return
    if csv.infers_types:
        note("Formatted numbers", survey.formatted_columns, "To store numbers, save them like 1234.5.")
        note("Ambiguous dates", survey.ambiguous_date_columns, "To store dates, save them like 2025-01-31.")
        for column, cell in islice(survey.exceptions.items(), _NAMED_EXCEPTIONS):
            session.note(
                f"Column {column!r} is stored as text, since it has {shortened(cell, 60)!r}. "
                "An empty cell would be null."
            )
    else:
        note("Numbers", survey.numeric_columns, "--infer-types stores them as numbers.")


def _delimiter(text: str | None) -> str | None:
    character = "\t" if text == r"\t" else text
    if character is not None and (len(character) != 1 or character in '"\r\n'):
        raise invalid(f"--delimiter {text!r} cannot separate cells", r"Pass one character, or \t for a tab.")
    return character


def _separator(form: InputFormat, text: str | None) -> bytes:
    has_no_lines = form in (InputFormat.RECORDS, InputFormat.ARRAY)
    exclude({f"--input {form}": has_no_lines or None, "--key-separator": text})
    refuse_empty("--key-separator", text)
    return os.fsencode((text or "").replace(r"\t", "\t"))


def _key_path(text: str | None) -> FieldCondition | None:
    refuse_empty("--key-field", text)
    path = None if text is None else FieldCondition(text)
    if path is not None and path.sign:
        raise invalid(f"--key-field {text} is a comparison", "Pass only the field's path.")
    return path


def _names_input(value: str) -> bool:
    return value == "-" or ("." in value and os.path.isfile(value))
