"""The options that choose and decode records, for `consume`, `replay` and `copy`."""

import re
from collections.abc import Iterable, Mapping
from typing import Annotated, Final

import typer

from cli.frame.invocation import Invocation
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.records.query import Decoding, RecordFilter, RecordQuery, ValueFormat
from kraft.admin.operations.units import format_time

_RANGE: Final = "Range"
_FILTER: Final = "Filter (all conditions must hold)"
_DECODING: Final = "Decoding"
_FORMATS: Final = ", ".join(ValueFormat)
_MAX_PARTITIONS: Final = 1_000_000

StartOption = Annotated[
    str,
    typer.Option(
        "--from",
        metavar="POSITION",
        help="beginning, end, an offset, -N offsets before each partition's end, or a time like '2h ago'",
        rich_help_panel=_RANGE,
    ),
]
UntilOption = Annotated[
    str | None,
    typer.Option(
        "--until", metavar="POSITION", help="Only records before this offset or time", rich_help_panel=_RANGE
    ),
]
LastOption = Annotated[
    int | None,
    typer.Option(
        "--last", metavar="N", help="Only the N last written matches of each topic", rich_help_panel=_RANGE
    ),
]
LimitOption = Annotated[
    int | None,
    typer.Option("--limit", "-n", metavar="N", help="Stop after N matching records", rich_help_panel=_RANGE),
]
PartitionsOption = Annotated[
    list[str] | None,
    typer.Option(
        "--partition",
        "-p",
        metavar="INDEXES",
        help="Only these partitions, like 0 or 0,1 or 4-7; can be repeated",
        rich_help_panel=_RANGE,
    ),
]
StableOption = Annotated[
    bool,
    typer.Option(
        "--stable-only",
        help="Stop before an open transaction, instead of waiting up to 70 s for it",
        rich_help_panel=_RANGE,
    ),
]
KeyOption = Annotated[
    list[str] | None,
    typer.Option(
        "--key",
        "-k",
        metavar="TEXT",
        help="Only records with this key; * matches any text",
        rich_help_panel=_FILTER,
    ),
]
ValueOption = Annotated[
    list[str] | None,
    typer.Option(
        "--value", metavar="TEXT", help="Only records whose value contains this text", rich_help_panel=_FILTER
    ),
]
HeadersOption = Annotated[
    list[str] | None,
    typer.Option(
        "--header",
        "-H",
        metavar="NAME[=VALUE]",
        help="Only records with this header; NAME~PART matches a part of its value; can be repeated",
        rich_help_panel=_FILTER,
    ),
]
FieldsOption = Annotated[
    list[str] | None,
    typer.Option(
        "--field",
        metavar="CONDITION",
        help="Filter by a JSON field: status=paid, 'items[].name~tea', 'total>=10 && total<20'; "
        "can be repeated",
        rich_help_panel=_FILTER,
    ),
]
FormatOption = Annotated[
    str,
    typer.Option(
        "--format",
        metavar="FORMAT",
        help=f"The format of values: {_FORMATS}, or a schema file (.avsc, .json, .desc, .proto[:MESSAGE])",
        rich_help_panel=_DECODING,
    ),
]
KeyFormatOption = Annotated[
    str,
    typer.Option(
        "--key-format",
        metavar="FORMAT",
        help="The format of keys, with the same choices as --format",
        rich_help_panel=_DECODING,
    ),
]
SkipOption = Annotated[
    bool,
    typer.Option(
        "--skip-undecodable", help="Skip records that the filter cannot decode", rich_help_panel=_DECODING
    ),
]
AgainOption = Annotated[
    bool, typer.Option("--again", help="Also send the dead letters that were replayed before")
]
AllGroupsOption = Annotated[
    bool, typer.Option("--all-groups", help="Return dead letters to all groups, not only where they failed")
]
PartitionerOption = Annotated[
    str | None,
    typer.Option(
        "--partitioner",
        metavar="HASH",
        help="Maps keys to partitions: murmur2 (Java; default), crc32 (librdkafka), or fnv1a (Sarama)",
    ),
]
RateOption = Annotated[float | None, typer.Option("--rate", metavar="N", help="At most N records per second")]


def filter_of(
    keys: list[str] | None, values: list[str] | None, headers: list[str] | None, fields: list[str] | None
) -> RecordFilter:
    """The filter of the four options; raises OperationError."""
    key = _single("--key", keys)
    value = _single("--value", values)
    return RecordFilter(key, value, tuple(headers or ()), tuple(fields or ()))


def _single(flag: str, texts: list[str] | None) -> str | None:
    if len(set(texts or ())) > 1:
        raise invalid(f"{flag} is given more than once", "Search for one text at a time, or use --field.")
    return texts[0] if texts else None


def partitions_of(texts: Iterable[str] | None) -> tuple[int, ...]:
    """Read lists like `0,2,4-7`; raises OperationError."""
    indexes: set[int] = set()
    for text in texts or ():
        for part in text.split(","):
            found = re.fullmatch(r"\s*([0-9]{1,10})(?:-([0-9]{1,10}))?\s*", part)
            span = range(int(found[1]), int(found[2] or found[1]) + 1) if found else range(0)
            if not 0 < len(span) <= _MAX_PARTITIONS:
                raise invalid(f"{text!r} is not a list of partitions", "Write it like 0, or 0,1, or 4-7.")
            indexes.update(span)
    return tuple(sorted(indexes))


def header_of(flag: str, text: str) -> tuple[str, str]:
    """Split `name=value`; raises OperationError."""
    name, equals, value = text.partition("=")
    if not equals:
        raise invalid(f"{flag} {text}: not of the form name=value", f"Write it like {flag} source=shop.")
    return name, value


def exclude(flags: Mapping[str, object]) -> None:
    """Raise OperationError if more than one of the flags has a value."""
    given = [name for name, value in flags.items() if value not in (None, [])]
    if len(given) > 1:
        raise invalid(f"{' and '.join(given)} cannot be used together", "Pass one of them.")


def refuse_empty(flag: str, *texts: str | None) -> None:
    """Raise OperationError for an empty text, as from a shell variable that is not set."""
    if "" in texts:
        raise invalid(f"{flag} is empty", "Give the flag a value, or leave the flag out.")


def decoding_of(text: str) -> Decoding:
    """Read a format's name, or `[FORMAT:]FILE[:MESSAGE]`; raises OperationError."""
    if text.lower() in list(ValueFormat):
        return Decoding(ValueFormat(text.lower()))
    found = re.fullmatch(r"(?:(avro|protobuf|json-schema):|(?=.*[./]))(.+?)(?::([\w.]+))?", text)
    if found is None:
        raise invalid(f"{text!r} is not a format", f"Use {_FORMATS}, or a schema file.")
    return Decoding(ValueFormat(found[1] or ValueFormat.AUTO), found[2], found[3])


def show_times(session: Invocation, query: RecordQuery) -> None:
    """Say how the times of --from and --until were understood, in a preview or on a terminal."""
    bounds = {"from": query.start, "before": query.until}
    times = [f"{word} {format_time(bound.value)}" for word, bound in bounds.items() if bound.kind == "time"]
    if times and (session.is_preview or session.terminal.err.isatty()):
        session.note(f"Selecting timestamps {' and '.join(times)}.")
