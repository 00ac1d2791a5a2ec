"""The consumer instances of one broker, and their routes.

An instance's name counts only for the principal that created the instance, so nobody else can reach it. Its
client has the creator's principal and address. Each request is checked again with its own address, because
an ACL may name a host, and because fetched records may be older than a change of the ACLs.
"""

import asyncio
import math
import uuid
from collections.abc import AsyncIterator, Iterable
from contextlib import ExitStack, asynccontextmanager, suppress
from typing import Final, NamedTuple
from urllib.parse import quote

from aiohttp import web

from kafkawire.access.acls import AclOperation, ResourceType
from kraft.client.consuming.groups.sticky_assignor import COOPERATIVE_STICKY
from kraft.client.consuming.membership import GroupOptions
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, TopicPartition
from kraft.process.http_requests import public_origin
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.registry.parser import Parser
from kraft.server.http_api.budget import SharedLimit
from kraft.server.http_api.call import RestCall
from kraft.server.http_api.clients import PATIENCE, CallerClient
from kraft.server.http_api.consumers import bodies
from kraft.server.http_api.consumers.formats import MEDIA_TYPES, RecordFormat
from kraft.server.http_api.consumers.instance import ConsumerInstance, InstanceSettings, illegal_state
from kraft.server.http_api.errors import RestCode, RestError
from kraft.server.http_api.producing.v2 import RESPONSE_TYPE
from kraft.server.http_api.relay.dialing import Relay
from kraft.server.security.audit import AuditedAction
from kraft.server.stepping.owned_tasks import OwnedTasks

LONGEST_WAIT: Final = 60.0
END_SECONDS: Final = 10.0
"""Time for an ending instance to finish its open request, commit, and leave its group."""
_METADATA_SECONDS: Final = 30.0
_RESETS: Final = {"earliest": EARLIEST, "latest": LATEST, "none": None}


class _Name(NamedTuple):
    principal: str
    group: str
    instance: str


class _Living:
    """An instance, and the state of its requests."""

    def __init__(self, instance: ConsumerInstance, record_format: RecordFormat, now: float) -> None:
        self.instance = instance
        self.format = record_format
        self.turn = asyncio.Lock()
        self.used_at = now
        self.must_end = asyncio.Event()
        self.has_ended = asyncio.Event()


class HttpConsumers:
    """Each route raises one of FAILURES."""

    def __init__(self, context: BrokerContext, relay: Relay, parser: Parser) -> None:
        self._context = context
        self._relay = relay
        self._parser = parser
        self._limit = SharedLimit(
            context.configuration.number("consumer.instances.max"), "consumer instances"
        )
        self._living: dict[_Name, _Living] = {}
        self._lives = OwnedTasks()
        self._is_stopping = False

    # -- the life of an instance ------------------------------------------------------------------

    async def create(self, call: RestCall) -> web.StreamResponse:
        """Make an instance, which has no connection yet."""
        body = await call.body(bodies.NewInstance, takes_quoted_numbers=True)
        _require_read(call, ResourceType.GROUP, [call.path["group"]])
        name = _Name(
            call.principal, call.path["group"], body.id or body.name or f"rest-consumer-{uuid.uuid4()}"
        )
        kind = (body.format or "binary").upper()
        if kind not in MEDIA_TYPES:
            raise _invalid(f"format must be one of {', '.join(MEDIA_TYPES).lower()}")
        if not name.instance.isprintable() or name.instance in (".", ".."):
            raise _invalid("the name must be printable, and fit into a URL")
        settings = self._settings(name.group, body)
        if self._is_stopping:
            raise RestError(
                503, "This broker is not serving requests now. Try another.", {"Retry-After": "1"}
            )
        if name in self._living:
            raise RestError(RestCode.INSTANCE_EXISTS, f"The group already has an instance {name.instance}.")
        self._limit.check(name.principal)
        place = ExitStack()
        place.enter_context(self._limit.holding(name.principal, 1))
        clock = self._context.clock
        client = CallerClient(self._context, self._relay, call.client.caller)
        instance = ConsumerInstance(client, settings, clock)
        self._living[name] = _Living(instance, RecordFormat(kind, self._parser), clock.monotonic())
        self._lives.start(self._live(name, self._living[name], place))
        path = f"/consumers/{quote(name.group, safe='')}/instances/{quote(name.instance, safe='')}"
        base_uri = public_origin(call.request) + path
        return await call.reply(bodies.CreatedInstance(name.instance, base_uri), media_type=RESPONSE_TYPE)

    def _settings(self, group: str, body: bodies.NewInstance) -> InstanceSettings:
        if (reset := (body.reset or "latest").lower()) not in _RESETS:
            raise _invalid(f"auto.offset.reset must be one of {', '.join(_RESETS)}")
        usual_wait_ms = self._context.configuration.number("consumer.request.timeout.ms")
        wait_ms = usual_wait_ms if body.wait_ms is None else body.wait_ms
        return InstanceSettings(
            GroupOptions(
                group,
                metadata_max_age=_METADATA_SECONDS,
                commit_timeout=PATIENCE,
                reset=_RESETS[reset],
                protocols=("range", COOPERATIVE_STICKY),
            ),
            commits_automatically=False not in (body.auto_commit, body.java_auto_commit),
            committed_only=body.isolation == "read_committed",
            wait=min(wait_ms, LONGEST_WAIT * 1000) / 1000,
            min_bytes=math.inf if body.min_bytes in (None, -1) else body.min_bytes or 0,
        )

    async def _live(self, name: _Name, living: _Living, place: ExitStack) -> None:
        """Own an instance. Deletion, idleness and the broker's stop all end here."""
        clock = self._context.clock
        idle_seconds = self._context.configuration.number("consumer.instance.timeout.ms") / 1000
        try:
            while not living.must_end.is_set():
                left = (
                    idle_seconds
                    if living.turn.locked()
                    else living.used_at + idle_seconds - clock.monotonic()
                )
                if left <= 0:
                    self._end(name)
                with suppress(TimeoutError):
                    await asyncio.wait_for(living.must_end.wait(), left)
            with suppress(TimeoutError):
                async with asyncio.timeout(END_SECONDS), living.turn:
                    await living.instance.unsubscribe()
        finally:
            with place:
                await living.instance.close()
            living.has_ended.set()

    def _end(self, name: _Name) -> None:
        self._living.pop(name).must_end.set()

    async def delete(self, call: RestCall) -> web.StreamResponse:
        """Respond when the instance has left its group."""
        name, living = self._find(call)
        if not living.turn.locked():  # the response of an open read is not confirmed
            living.instance.note_request()
        self._end(name)
        await living.has_ended.wait()
        return await call.reply_empty()

    async def drain(self) -> None:
        """End all instances while the broker still serves, so that their groups need not wait for them."""
        self._is_stopping = True
        for name in list(self._living):
            self._end(name)
        await self._lives.wait()

    async def close(self) -> None:
        """End all instances at once."""
        self._is_stopping = True
        for name in list(self._living):
            self._end(name)
        await self._lives.close()

    def _find(self, call: RestCall) -> tuple[_Name, _Living]:
        name = _Name(call.principal, call.path["group"], call.path["instance"])
        if name not in self._living:
            raise _not_found()
        _require_read(call, ResourceType.GROUP, [name.group])
        return name, self._living[name]

    @asynccontextmanager
    async def _turn(self, call: RestCall, wait: float = 0) -> AsyncIterator[ConsumerInstance]:
        """Use the instance, after its earlier requests."""
        _, living = self._find(call)
        if not living.turn.locked():
            living.instance.note_request()
        async with asyncio.timeout(wait + LONGEST_WAIT + PATIENCE), living.turn:
            try:
                if living.must_end.is_set():
                    raise _not_found()
                yield living.instance
            finally:
                living.used_at = self._context.clock.monotonic()

    # -- subscriptions and assignments ------------------------------------------------------------

    async def subscribe(self, call: RestCall) -> web.StreamResponse:
        """Replace the subscription."""
        body = await call.body(bodies.NewSubscription)
        async with self._turn(call) as instance:
            if body.topics is not None and body.topic_pattern is not None:
                raise illegal_state("topics and topic_pattern are mutually exclusive")
            if body.topics is not None:
                await instance.subscribe(body.topics)
            elif body.topic_pattern is not None:
                await instance.subscribe_to_pattern(body.topic_pattern)
            else:
                raise RestError(422, "Give topics or topic_pattern.")
        return await call.reply_empty()

    async def get_subscription(self, call: RestCall) -> web.StreamResponse:
        """List the topics."""
        async with self._turn(call) as instance:
            topics = list(instance.topics)
        return await call.reply(bodies.SubscribedTopics(topics), media_type=RESPONSE_TYPE)

    async def unsubscribe(self, call: RestCall) -> web.StreamResponse:
        """End the subscription or the assignment."""
        async with self._turn(call) as instance:
            await instance.unsubscribe()
        return await call.reply_empty()

    async def assign(self, call: RestCall) -> web.StreamResponse:
        """Replace the assignment."""
        partitions = await _partitions(call)
        async with self._turn(call) as instance:
            await instance.assign(partitions)
        return await call.reply_empty()

    async def get_assignment(self, call: RestCall) -> web.StreamResponse:
        """List the partitions that the caller or the group has assigned."""
        async with self._turn(call) as instance:
            partitions = [bodies.NamedPartition(*partition) for partition in instance.assignment]
        return await call.reply(bodies.NamedPartitions(partitions), media_type=RESPONSE_TYPE)

    # -- positions and offsets --------------------------------------------------------------------

    async def seek(self, call: RestCall) -> web.StreamResponse:
        """Move to offsets or times."""
        body = await call.body(bodies.NewPositions, takes_quoted_numbers=True)
        positions = {wanted.key: wanted.offset for wanted in body.offsets or ()}
        async with self._turn(call) as instance:
            for wanted in body.timestamps or ():
                # The end comes first, so that no record is skipped that arrives between the two requests.
                end = await instance.offsets_at([wanted.key], LATEST)
                found = await instance.offsets_at(
                    [wanted.key], max(0, round(wanted.timestamp.timestamp() * 1000))
                )
                positions |= found if found[wanted.key] >= 0 else end
            instance.seek(positions)
        return await call.reply_empty()

    async def seek_to_beginning(self, call: RestCall) -> web.StreamResponse:
        """Move to the first records."""
        return await self._seek_to(EARLIEST, call)

    async def seek_to_end(self, call: RestCall) -> web.StreamResponse:
        """Move behind the last records."""
        return await self._seek_to(LATEST, call)

    async def _seek_to(self, end: int, call: RestCall) -> web.StreamResponse:
        partitions = await _partitions(call)
        async with self._turn(call) as instance:
            instance.seek(await instance.offsets_at(partitions or instance.assignment, end))
        return await call.reply_empty()

    async def commit(self, call: RestCall) -> web.StreamResponse:
        """Commit the given offsets, or all delivered records. Confluent's response is an empty list."""
        body = await call.body(bodies.OffsetsToCommit, takes_quoted_numbers=True)
        async with self._turn(call) as instance:
            if body.offsets is None:
                _require_read(call, ResourceType.TOPIC, [topic for topic, _ in instance.assignment])
                await instance.commit_delivered()
            else:
                _require_read(call, ResourceType.TOPIC, [finished.topic for finished in body.offsets])
                await instance.commit(body.offsets)
        return await call.reply([], media_type=RESPONSE_TYPE)

    async def get_offsets(self, call: RestCall) -> web.StreamResponse:
        """List the group's offsets. This GET has a body."""
        partitions = await _partitions(call)
        async with self._turn(call) as instance:
            offsets = await instance.committed(partitions)
        return await call.reply(bodies.CommittedOffsets(offsets), media_type=RESPONSE_TYPE)

    # -- records ----------------------------------------------------------------------------------

    async def read(self, call: RestCall) -> web.StreamResponse:
        """Send the next records. They count as delivered only after the whole response has left."""
        query = call.query(bodies.RecordsQuery)
        (_, living) = self._find(call)
        living.format.check_accepted(call.request.headers.get("Accept", ""))
        wait = living.instance.settings.wait
        most_bytes = self._context.configuration.number("consumer.request.max.bytes")
        if query.timeout > 0:
            wait = min(wait * 1000, query.timeout) / 1000
        max_bytes = min(most_bytes, query.max_bytes) if query.max_bytes > 0 else most_bytes
        async with self._turn(call, wait) as instance:
            await instance.prepare_read()
            gathered = await instance.gather(wait, max_bytes, living.must_end.is_set)
            _require_read(call, ResourceType.TOPIC, [topic for topic, _ in gathered])
            shown: list[bodies.ConsumedRecord] = []
            counts: dict[TopicPartition, int] = {}
            room = most_bytes
            for partition, records in gathered.items():
                try:
                    part = await living.format.show(call, partition, records, room)
                except RestError:
                    if not shown:
                        raise
                    break  # the next read begins with this partition, and reports the failure
                size = sum(len(record.key) + len(record.value) for record in part)
                call.hold(size)
                shown += part
                counts[partition] = len(part)
                if (room := room - size) <= 0:
                    break
            call.check_login()
            if living.must_end.is_set():
                raise _not_found()
            response = await call.reply(shown, media_type=living.format.media_type)
            instance.mark_delivered(counts)
        return response


async def _partitions(call: RestCall) -> list[TopicPartition]:
    body = await call.body(bodies.NamedPartitions, takes_quoted_numbers=True)
    return [partition.key for partition in body.partitions]


def _require_read(call: RestCall, kind: ResourceType, names: Iterable[str]) -> None:
    """Only a refusal is audited here. The instance's own requests have their lines."""
    for name in dict.fromkeys(names):
        action = AuditedAction(AclOperation.READ, kind, name)
        if not call.callers.would_allow(call.caller, action):
            call.callers.require(call.caller, action)


def _invalid(reason: str) -> RestError:
    return RestError(RestCode.BAD_CONSUMER_CONFIG, f"Invalid consumer configuration: {reason}.")


def _not_found() -> RestError:
    reason = "Consumer instance not found. An instance lives on one broker, and ends when it is idle."
    return RestError(RestCode.NO_INSTANCE, reason)
