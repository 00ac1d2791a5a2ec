"""The keywords of `read`, and their translation into the options of `kraft.client`."""

from collections.abc import Awaitable, Callable, Collection

from msgspec.structs import replace

from kafkawire.durations import reset_duration_ms
from kraft.client.consuming.assignor import PROTOCOL as RANGE
from kraft.client.consuming.fetcher import FetchOptions
from kraft.client.consuming.groups.consumer_membership import CONSUMER_PROTOCOL
from kraft.client.consuming.groups.sticky_assignor import COOPERATIVE_STICKY
from kraft.client.consuming.membership import GroupOptions
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, ByDuration, OffsetReset, TopicPartition
from kraft.sdk.errors import UsageError
from kraft.sdk.flows.durations import Duration
from kraft.sdk.settings import ClientSettings, ConsumerSettings, with_overrides
from kraft.sdk.settings.from_text import options_from_text
from kraft.sdk.settings.options import fetch_options, group_options

type RebalanceCallback = Callable[[tuple[TopicPartition, ...]], Awaitable[object] | None]
"""A plain or async function that gets the partitions which a rebalance has changed."""


class ProcessOptions(ConsumerSettings, total=False):
    """`ReadOptions` without `until_end`, which is a named parameter of `process`."""

    group: str | None
    partitions: Collection[int]
    wait_for_topics: bool
    on_assigned: RebalanceCallback
    on_revoked: RebalanceCallback
    on_lost: RebalanceCallback
    retries: int
    backoff: Duration | Callable[[int], Duration]
    dead_letter: str | None
    deliver_delayed: bool
    stable_only: bool


class ReadOptions(ProcessOptions, total=False):
    """The keywords of `read`, beside the settings for reading.

    - `group` shares the partitions with other readers, and stores the progress.
    - `partitions` selects partition numbers, without a group.
    - `until_end` ends the iteration after the records that exist when the reader opens. A `for` loop over
      such a reader needs no `with` block. With a group, the end of the block or of that loop commits.
    - `stable_only` lets `until_end` stop before each partition's first open transaction. By default, the
      reader waits up to 70 s for such transactions, and then raises OpenTransactionError.
    - `wait_for_topics` waits for missing topics instead of raising UnknownTopicError. By default, only a
      background handler waits: after its start, and with a lazy client also at its start.
    - `on_assigned` runs before the first record of new partitions, and may seek.
    - `on_revoked` runs before the reader gives up partitions, and may commit.
    - `on_lost` runs instead of `on_revoked` if the group has expelled the reader, or the topic was recreated.
    - `retries` is the number of further attempts that `handle` gives a failing record; 0 by default.
    - `backoff` is the pause before the first retry, 1 s by default, and doubles up to a minute. A function
      gets the number of failed attempts, and returns the pause.
    - `dead_letter` names the topic in which `handle` sets a record aside after its last attempt.
    - `deliver_delayed=False` leaves the delivery of the topics' delayed records to other clients.
    """

    until_end: bool


FAILURE_OPTIONS = frozenset({"retries", "backoff", "dead_letter"})
"""The keywords that only `handle` can apply."""


_DEFAULTS = ClientSettings(
    auto_offset_reset="earliest",
    isolation_level="read_committed",
    enable_auto_commit=True,
    auto_commit_interval_ms=5000,
    max_poll_records=500,
    metadata_max_age_ms=30_000,
    drain_timeout_ms=10_000,
)
_RESETS = {"earliest": EARLIEST, "latest": LATEST, "none": None}
_PROTOCOLS = {
    None: (CONSUMER_PROTOCOL, COOPERATIVE_STICKY, RANGE),
    "consumer": (CONSUMER_PROTOCOL,),
    "classic": (COOPERATIVE_STICKY, RANGE),
}


def reader_options(given: ReadOptions) -> ReadOptions:
    """The keywords of `read`, with their text read; raises UsageError. Settings are read later."""
    return options_from_text(given, ReadOptions, UsageError, skipped=ConsumerSettings.__annotations__)


def reader_settings(of_client: ClientSettings, options: ReadOptions) -> ClientSettings:
    """Merge the defaults, the client's settings and a reader's keywords, and check the result."""
    own = ReadOptions.__annotations__.keys() - ConsumerSettings.__annotations__.keys()
    overrides = {name: value for name, value in options.items() if name not in own}
    if options.get("group") is not None:
        overrides["group_id"] = options["group"]
    settings = with_overrides(_DEFAULTS | of_client, overrides)
    if options.get("group", "") is None:
        settings.pop("group_id", None)
    if "partitions" in options:
        if "group_id" in settings:
            raise UsageError("A group assigns the partitions itself. Leave out either group= or partitions=.")
        numbers = options["partitions"]
        if not isinstance(numbers, Collection) or not all(isinstance(n, int) and n >= 0 for n in numbers):
            raise UsageError(f"partitions={numbers!r} is wrong. Pass partition numbers, such as [0, 2].")
    for name in ("on_assigned", "on_revoked", "on_lost"):
        if name in options and not (callable(options.get(name)) and "group_id" in settings):
            raise UsageError(f"{name} cannot be called. Pass a function, together with group=.")
    return settings


def _offset_reset(settings: ClientSettings) -> OffsetReset | None:
    duration_ms = reset_duration_ms(settings["auto_offset_reset"])
    return _RESETS[settings["auto_offset_reset"]] if duration_ms is None else ByDuration(duration_ms)


def reader_fetch_options(settings: ClientSettings) -> FetchOptions:
    """The options of a reader's fetcher."""
    return replace(fetch_options(settings), reset=_offset_reset(settings), lazy=True)


def reader_group_options(settings: ClientSettings) -> GroupOptions:
    """The options of a reader's membership. A session has room for at least three heartbeats."""
    options = group_options(settings, settings["group_id"])
    return replace(
        options,
        heartbeat_interval=min(options.heartbeat_interval, options.session_timeout / 3),
        reset=_offset_reset(settings),
        protocols=_PROTOCOLS[settings.get("group_protocol")],
        heartbeat_thread=True,
    )
