"""Routes that find, export, produce and replay records."""

from functools import partial
from hashlib import sha256
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta
from msgspec.structs import asdict, replace

from kafkawire.access.acls import AclOperation
from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import (
    Index,
    ProtectedName,
    ResourceName,
    RouteArguments,
    ShortText,
    StreamedBody,
)
from kraft.admin.console.permissions import ResourceAction
from kraft.admin.console.routes.record_streams import CSV, JSON_LINES, csv_lines, in_slot, search_lines
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.encoders import SchemaChoice, ValueEncoder
from kraft.admin.operations.records.json_lines import export_records
from kraft.admin.operations.records.producing import ProduceReport, RecordDraft
from kraft.admin.operations.records.query import (
    Decoding,
    RecordFilter,
    RecordPosition,
    RecordQuery,
    ValueFormat,
    parse_position,
)
from kraft.admin.operations.records.replay.letter_sending import ReplayedFlags
from kraft.admin.operations.records.replay.planning import plan_replay
from kraft.admin.operations.records.replay.plans import HeaderChanges, ReplayPlan
from kraft.admin.operations.records.replay.running import apply_replay
from kraft.admin.operations.records.search import FoundRecord, SearchStep, find_records, read_record
from kraft.admin.operations.records.write_checks import produce_checked
from kraft.client.producing.outbox import wall_clock_ms
from kraft.client.producing.partitioners import Partitioner
from kraft.sdk.flows.replay.marks import replay_group

DEFAULT_PAGE: Final = 50
MAX_PAGE: Final = 1000
MAX_RECORDS: Final = 1_000_000
SCAN_SECONDS: Final = 60.0
"""Time after which a page or a replay's preview stops searching."""

_Count = Annotated[int, Meta(ge=1, le=MAX_RECORDS)]
_Conditions = Annotated[tuple[ShortText, ...], Meta(max_length=20)]
_LookBack = Annotated[
    int, Meta(ge=0, le=2**40, description="Replaces `start`: all records from the first of this age on.")
]
_Digest = Annotated[str, Meta(pattern="^[0-9a-f]{64}$", max_length=64, description="Of the key's bytes.")]


class OpenRecord(FoundRecord, frozen=True):
    """A whole record. `key_sha256` finds exactly the records with its key, and is None for a null key."""

    key_sha256: str | None = None


class _Decoded(RouteArguments, frozen=True, kw_only=True):
    topic: ResourceName
    key_format: ValueFormat = ValueFormat.AUTO
    value_format: ValueFormat = ValueFormat.AUTO


class RecordSelection(_Decoded, frozen=True, kw_only=True):
    """A range of a topic, and conditions that must all hold."""

    partition: Annotated[tuple[Index, ...], Meta(max_length=10_000)] = ()
    start: Annotated[ShortText, Meta(description="beginning, end, an offset, or a time like `2h ago`.")] = (
        "beginning"
    )
    until: Annotated[ShortText, Meta(description="The first position that is left out.")] = "end"
    last: Annotated[int, Meta(ge=1, le=10_000, description="Only the newest matches.")] | None = None
    newest_first: bool = False
    limit: _Count | None = None
    key: Annotated[ShortText, Meta(description="The whole key; * matches any text.")] | None = None
    key_sha256: _Digest | None = None
    value: Annotated[ShortText, Meta(description="A part of the value.")] | None = None
    header: Annotated[_Conditions, Meta(description="`name`, `name=value` or `name~part`.")] = ()
    field: Annotated[_Conditions, Meta(description="A JSON field, like `items[0].price>=3`.")] = ()
    uncommitted: bool = False
    stable_only: Annotated[bool, Meta(description="Do not wait for open transactions.")] = False
    skip_undecodable: Annotated[bool, Meta(description="Skip what the filter cannot decode.")] = False
    cursor: Annotated[str, Meta(max_length=100_000, description="Continues an earlier search.")] | None = None

    def query(self) -> RecordQuery:
        return RecordQuery(
            self.topic,
            self.partition,
            parse_position(self.start),
            parse_position(self.until),
            last=self.last,
            newest_first=self.newest_first,
            limit=self.limit,
            filter=RecordFilter(self.key, self.value, self.header, self.field, self.key_sha256),
            key_decoding=Decoding(self.key_format),
            value_decoding=Decoding(self.value_format),
            uncommitted=self.uncommitted,
            stable_only=self.stable_only,
            skip_undecodable=self.skip_undecodable,
            cursor=self.cursor,
        )


class _Shown(RecordSelection, frozen=True, kw_only=True):
    max_text: Annotated[int, Meta(ge=1, le=65_536, description="Characters of a key or value.")] = 4096


class _Page(_Shown, frozen=True, kw_only=True):
    format: Literal["json", "csv", "jsonl"] = "json"


class _Search(_Shown, frozen=True, kw_only=True):
    follow: bool = False
    look_back_ms: _LookBack | None = None


class _OneRecord(_Decoded, frozen=True, kw_only=True):
    partition: Index
    offset: Annotated[int, Meta(ge=0, le=2**63 - 2)]


class _Replay(RecordSelection, frozen=True, kw_only=True):
    destination: Annotated[ResourceName, Meta(description="By default a dead letter's origin.")] | None = None
    again: Annotated[bool, Meta(description="Also dead letters that were replayed before.")] = False
    all_groups: Annotated[bool, Meta(description="Not only for the groups in which a record failed.")] = False
    keep_partitions: bool = False
    keep_timestamps: bool = False
    partitioner: Partitioner | None = None
    drop_headers: Annotated[_Conditions, Meta(description="Names; * matches any text.")] = ()
    add_headers: Annotated[tuple[tuple[ShortText, ShortText], ...], Meta(max_length=20)] = ()


class _NewRecord(_Decoded, frozen=True, kw_only=True):
    value: str | None
    key: str | None = None
    headers: Annotated[dict[str, str | None], Meta(max_length=1000)] = msgspec.field(default_factory=dict)
    partition: Index | None = None
    timestamp: Annotated[int, Meta(ge=0, le=2**63 - 1)] | None = None
    confirm: ProtectedName | None = None
    partitioner: Partitioner = Partitioner.MURMUR2


async def get_records(call: ApiCall, given: _Page) -> SearchStep | StreamedBody:
    """Find a page of records, or export all matches.

    A page has 50 records by default, and at most 1,000; `cursor` leads to the rest. The formats csv and jsonl
    have every match, uncut. A failing export aborts its connection.
    """
    query = given.query()
    if given.format != "json":
        media_type, write = (CSV, csv_lines) if given.format == "csv" else (JSON_LINES, export_records)
        chunks = in_slot(call.console.searches, write(call.target, query))
        return StreamedBody(media_type, chunks, f"{given.topic}.{given.format}")
    limit = min(given.limit or given.last or DEFAULT_PAGE, MAX_PAGE)
    last = given.last and min(given.last, limit)
    page = replace(query, last=last, limit=limit, max_text=given.max_text, max_seconds=SCAN_SECONDS)
    with call.console.searches:
        found = await find_records(call.target, page)
    return replace(found, records=await ReplayedFlags(call.target).set_in(found.records))


async def search_topic(call: ApiCall, given: _Search) -> StreamedBody:
    """Stream matches and progress as JSON lines.

    With `follow`, new records come as they are written. Closing the connection cancels the search.
    """
    query = replace(given.query(), follow=given.follow, max_text=given.max_text)
    if given.look_back_ms is not None:
        query = replace(query, start=RecordPosition("first_since", wall_clock_ms() - given.look_back_ms))
    return StreamedBody(JSON_LINES, in_slot(call.console.searches, search_lines(call.target, query)))


async def get_record(call: ApiCall, given: _OneRecord) -> OpenRecord:
    """Read one record, uncut."""
    read = partial(read_record, call.target, given.topic, given.partition, given.offset)
    record = await read(Decoding(given.key_format), Decoding(given.value_format))
    (record,) = await ReplayedFlags(call.target).set_in([record])
    if record.key.format == "null":
        return OpenRecord(**asdict(record), key_sha256=None)
    key = (await read(Decoding(ValueFormat.HEX), Decoding(ValueFormat.RAW))).key  # other formats lose bytes
    return OpenRecord(**asdict(record), key_sha256=sha256(bytes.fromhex(key.text)).hexdigest())


async def post_record(call: ApiCall, given: _NewRecord) -> ProduceReport:
    """Produce one record from text. The value null is a tombstone, which needs a protected cluster's name.

    A format with a schema takes JSON, and writes with the latest schema of TOPIC-key or TOPIC-value.
    """
    if given.value is None:
        call.require_name(given.confirm)
    headers = tuple((name, _encoded(value)) for name, value in given.headers.items())
    key = await _in_format(call, given.key, given.key_format, given.topic, "key")
    value = await _in_format(call, given.value, given.value_format, given.topic, "value")
    draft = RecordDraft(value, key, headers, given.partition, given.timestamp)
    return await produce_checked(call.target, given.topic, draft, given.partitioner)


async def preview_replay(call: ApiCall, given: _Replay) -> PlanPreview[ReplayPlan]:
    """Preview writing the matches to a topic again, at most a million records.

    Also needs WRITE on each destination, and READ on an origin from which tasks are read. Dead letters are
    marked as replayed for a user with READ on the group kraft-replay.TOPIC.
    """
    if given.destination is not None:
        call.require(ResourceAction(AclOperation.WRITE, "TOPIC", given.destination))
    query = replace(given.query(), limit=given.limit or MAX_RECORDS, max_seconds=SCAN_SECONDS)
    with call.console.searches:
        plan = await plan_replay(
            call.target,
            query,
            given.destination,
            keep_partitions=given.keep_partitions,
            keep_timestamps=given.keep_timestamps,
            partitioner=given.partitioner,
            header_changes=HeaderChanges(drop=given.drop_headers, add=given.add_headers),
            again=given.again,
            all_groups=given.all_groups,
        )
    for topic in [plan.destination] if plan.letters is None else plan.letters.destinations:
        call.require(ResourceAction(AclOperation.WRITE, "TOPIC", topic))
        if plan.letters is not None and plan.letters.reads_tasks:
            call.require(ResourceAction(AclOperation.READ, "TOPIC", topic))
    apply = partial(apply_replay, may_mark=may_mark(call, given.topic))
    return call.preview(plan, apply, activity=f"a replay of {given.topic}" if plan.letters else None)


def may_mark(call: ApiCall, topic: str) -> bool:
    """Whether the user's replays count for everybody, as a commit of the user's own would."""
    return call.may(ResourceAction(AclOperation.READ, "GROUP", replay_group(topic)))


async def _in_format(
    call: ApiCall, text: str | None, form: ValueFormat, topic: str, part: str
) -> bytes | None:
    if text is None:
        return None
    try:
        encoder = await ValueEncoder.load(call.target, Decoding(form), SchemaChoice(f"{topic}-{part}"))
    except OperationError as error:
        if error.kind is FailureKind.NOT_FOUND:  # the nearest subject may be hidden from this user
            error.next_step = "Register a schema with `kraft schemas`."
        raise
    return encoder.encode(text.encode(), part)


def _encoded(text: str | None) -> bytes | None:
    return None if text is None else text.encode()
