"""Tells whether a client can do its work, for a readiness probe."""

import asyncio
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Literal, Protocol

import msgspec

from kafkawire.errors import KafkaError
from kraft.client.connections import CONNECTION_FAILURES, failure_reason
from kraft.sdk.errors import ClientClosedError, UsageError
from kraft.sdk.flows.durations import Duration, seconds

if TYPE_CHECKING:
    from kraft.client.cluster import ClusterClient
    from kraft.client.consuming.offset_lookup import TopicPartition
    from kraft.client.consuming.topic_consumer import TopicConsumer
    from kraft.client.group_consumer import GroupConsumer
    from kraft.sdk.runtime import ClientRuntime

ReaderState = Literal["reading", "joining", "stalled", "failed"]


class BrokerHealth(msgspec.Struct, frozen=True):
    """A broker of the latest metadata. `error` is the failure of the latest attempt to connect, or None."""

    node_id: int
    address: str
    connections: int
    error: str | None


class ReaderHealth(msgspec.Struct, frozen=True):
    """An open reader or queue. `state` is one of:

    - `reading`: the reader has its partitions, which may be none.
    - `joining`: the reader waits for its group, as in a rebalance.
    - `stalled`: the application has not asked for records within `max_poll_interval_ms`.
    - `failed`: the group has refused the reader for good.

    `lag` counts the offsets from each partition's first unfinished record to its end, as of the reader's
    latest fetches; None before the first. A queue is `joining` while it has no partitions, and has no `lag`.
    """

    topics: tuple[str, ...]
    group: str | None
    state: ReaderState
    partitions: int
    lag: int | None


class Health(msgspec.Struct, frozen=True):
    """The result of `Client.health`, which is true if the client is `ready`.

    `problems` are the reasons why the client is not ready. `warnings` name the requests that keep failing,
    such as those for a partition without a leader, missing topics, and handlers that seem to hang; they leave
    the client ready. `pending_records` are queued or in flight, outside transactions.
    """

    ready: bool
    problems: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    brokers: tuple[BrokerHealth, ...] = ()
    readers: tuple[ReaderHealth, ...] = ()
    pending_records: int = 0

    def __bool__(self) -> bool:
        return self.ready

    def as_dict(self) -> dict[str, Any]:
        """All fields as plain values, for a JSON response."""
        fields: dict[str, Any] = msgspec.to_builtins(self, enc_hook=str.__str__)  # subclasses of str
        return fields


class OpenReader(Protocol):
    """What `check_health` needs of a reader's feed."""

    consumer: GroupConsumer | TopicConsumer
    progress: Callable[[], dict[TopicPartition, int]]

    @property
    def settings(self) -> Mapping[str, Any]: ...


class Vitals:
    """The parts of one client that `check_health` reports. Each part adds and removes itself."""

    def __init__(self, _: ClientRuntime) -> None:
        self.feeds: dict[OpenReader, None] = {}
        """The open readers."""
        self.queues: dict[object, Callable[[], tuple[ReaderHealth, str | None]]] = {}
        """The open queues, each with a function that gives its health and its problem."""
        self.problems: dict[object, str] = {}
        """Failures of background work, under a key that the owner chooses."""
        self.warnings: dict[object, str] = {}
        """Like `problems`, for waits that leave the client ready."""


async def check_health(runtime: ClientRuntime, timeout: Duration) -> Health:
    """Ask a broker for metadata within `timeout`, and describe the client."""
    if not (limit := seconds("timeout", timeout)):
        raise UsageError("The timeout of health() is invalid. Pass a positive number of seconds.")
    cluster = runtime.cluster
    problems = []
    try:
        async with asyncio.timeout(limit):
            runtime.check()
            await cluster.refresh()  # outlasts the timeout, so that the next probe avoids a silent broker
    except ClientClosedError as error:
        return Health(ready=False, problems=(str(error),))
    except TimeoutError:
        problems.append(f"no broker has responded within {limit:g} s")
    except (KafkaError, *CONNECTION_FAILURES) as error:
        problems.append(failure_reason(error))
    if runtime.is_closing:
        problems.append("the client is closing")
    vitals = runtime.part(Vitals)
    readers = [_reader(feed) for feed in vitals.feeds]
    readers += [describe() for describe in vitals.queues.values()]
    problems += [problem for _, problem in readers if problem]
    problems += vitals.problems.values()
    missing = sorted({topic for feed in vitals.feeds for topic in feed.consumer.topics.missing})
    waits = [f"a reader waits for topic {topic}, which does not exist" for topic in missing]
    waits += vitals.warnings.values()
    return Health(
        ready=not problems,
        problems=tuple(problems),
        warnings=(*cluster.events.failing(asyncio.get_running_loop().time()), *waits),
        brokers=_brokers(cluster),
        readers=tuple(reader for reader, _ in readers),
        pending_records=runtime.sender.pending_records if "sender" in vars(runtime) else 0,
    )


def _brokers(cluster: ClusterClient) -> tuple[BrokerHealth, ...]:
    brokers = []
    for _, broker in sorted(cluster.brokers.items()):
        loss = cluster.reachability.lost.get((broker.host, broker.port))
        error = None if loss is None else failure_reason(loss.failure)
        address = f"{broker.host}:{broker.port}"
        brokers.append(BrokerHealth(broker.node_id, address, cluster.open_connections(broker), error))
    return tuple(brokers)


def _reader(feed: OpenReader) -> tuple[ReaderHealth, str | None]:
    """A reader's health, and its problem."""
    from kraft.client.consuming.membership import Fenced, Member
    from kraft.client.group_consumer import GroupConsumer

    consumer = feed.consumer
    poll_interval = feed.settings.get("max_poll_interval_ms", 300_000) / 1000
    state: ReaderState = "reading"
    group = None
    problem = None
    if isinstance(consumer, GroupConsumer):
        group = consumer.options.group_id
        membership = consumer.membership
        if isinstance(membership.standing, Fenced) and not consumer.may_change_protocol:
            state = "failed"
            problem = f"group {group} has refused its reader: {membership.standing.error}"
        elif consumer.has_joined and membership.is_overdue:
            state = "stalled"
            problem = f"the reader of group {group} has not asked for records within max_poll_interval_ms"
        elif consumer.topics.names and not (consumer.has_joined and isinstance(membership.standing, Member)):
            state = "joining"
    elif asyncio.get_running_loop().time() - consumer.polled_at > poll_interval:
        state = "stalled"
        topics = ", ".join(consumer.topics.names)
        problem = f"the reader of {topics} has not asked for records within max_poll_interval_ms"
    partitions = len(consumer.fetcher.partitions)
    lag = consumer.fetcher.lag(feed.progress())
    return ReaderHealth(consumer.topics.names, group, state, partitions, lag), problem
