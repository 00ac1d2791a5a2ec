"""The calls between brokers for a round. Arguments and replies travel as MessagePack."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final

import msgspec

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import CreatedBackup
from kafkawire.private.restore_points import KeepPoint, KeptReply, ReleasePoint
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.part import Part
from kraft.server.transport.errors import PeerError, PeerTimeout
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from logstore.remote.extents import BucketError
from metadata.controller.commands.bucket_commands import BucketCommand, BucketReply, ConfirmMetadata
from metadata.image import MetadataImage
from replication.backups.moments import Notes
from replication.backups.partition_snapshots import PartitionSnapshot
from replication.backups.rounds import Lag

TIMEOUT: Final = 10.0
"""Seconds for a call that delays no client."""


class Poll(msgspec.Struct, frozen=True):
    """Asks for changes, from the metadata `offset` on. The first poll with a `ticket` notes the log ends."""

    offset: int
    ticket: str


class Polled(msgspec.Struct, frozen=True):
    """The `uncommitted` partitions have not committed the log ends that were noted for the ticket."""

    has_work: bool
    notes: Notes
    uncommitted: list[TopicIdPartition]
    now_ms: int
    has_secrets_key: bool


class Hold(msgspec.Struct, frozen=True):
    """Holds the high watermarks. No record waits longer than `limit` seconds."""

    token: str
    limit: float


class Upload(msgspec.Struct, frozen=True):
    """Uploads for the catalog `number`."""

    number: int
    partitions: dict[TopicIdPartition, PartitionSnapshot] = msgspec.field(name="cuts")
    """Nodes of all releases know this field by its first name."""


class Uploads(msgspec.Struct, frozen=True):
    """The changed remote logs, encoded singly so that the work goes in steps."""

    logs: dict[TopicIdPartition, bytes] = {}
    unfinished: list[TopicIdPartition] = []


class Outcome(msgspec.Struct, frozen=True):
    """The result of a round. `age` is seconds since the restore point last equalled the cluster, if known."""

    age: float | None = None
    lags: tuple[Lag, ...] = ()


class Remains(msgspec.Struct, frozen=True):
    """A broker's copy of a lost catalog, or else the local starts of its logs that begin in the bucket."""

    catalog: bytes = b""
    local_starts: dict[TopicIdPartition, int] = {}


class TryStore(msgspec.Struct, frozen=True):
    """Asks a broker to read an object, or else the marker, in the bucket to which the cluster is moving."""

    url: str
    object_name: str | None


class Call[A, R](msgspec.Struct, frozen=True):
    """A method, which `bucket.PEER_CALLS` must list too."""

    name: str
    argument: type[A]
    reply: type[R]


POLL: Final = Call("backup.poll", Poll, Polled)
HOLD: Final = Call("backup.hold", Hold, int)
RELEASE: Final = Call("backup.release", str, Notes)
UPLOAD: Final = Call("backup.upload", Upload, Uploads)
REPORT: Final = Call("backup.report", Outcome, type(None))
REMAINS: Final = Call("backup.remains", str, Remains)
KEEP: Final = Call("backup.keep", KeepPoint, KeptReply)
RELEASE_KEPT: Final = Call("backup.release_kept", ReleasePoint, KeptReply)
TRY_STORE: Final = Call("backup.try_store", TryStore, type(None))
CREATE: Final = Call("backup.create", str, CreatedBackup)


class Calls(Part):
    """Calls any broker, this broker included, and the controller. Each failure is a KafkaError."""

    def __init__(self, base: BrokerBase) -> None:
        self._base = base
        self._served: dict[str, tuple[type[Any], Callable[[Any], Awaitable[Any]]]] = {}

    def serve[A, R](self, call: Call[A, R], answer: Callable[[A], Awaitable[R]]) -> None:
        """Answer a call. `answer` may raise KafkaError and BucketError."""
        self._served[call.name] = call.argument, answer

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        for name in self._served:
            handlers.handle(name, partial(self._handle, name))

    async def _handle(self, name: str, _: object, data: bytes) -> CallResult:
        argument = msgspec.msgpack.decode(data, type=self._served[name][0])
        return CallResult(msgspec.msgpack.encode(await self._answer(name, argument)))

    async def _answer(self, name: str, argument: object) -> Any:
        try:
            return await self._served[name][1](argument)
        except BucketError as error:
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, str(error)) from None

    async def ask[A, R](self, broker_id: int, call: Call[A, R], argument: A, timeout: float = TIMEOUT) -> R:
        """One broker's reply."""
        try:
            if broker_id == self._base.identity.node_id:
                async with asyncio.timeout(timeout):
                    own: R = await self._answer(call.name, argument)
                return own
            if (peer := self._base.broker_links.peer(broker_id)) is None:
                raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, "the broker is not registered")
            reply = await peer.call(call.name, msgspec.msgpack.encode(argument), timeout=timeout)
        except TimeoutError, PeerTimeout:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, f"no reply within {timeout:g} s") from None
        except PeerError:
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, "the link is down") from None
        return msgspec.msgpack.decode(reply.value, type=call.reply)

    async def ask_each[A, R](
        self, call: Call[A, R], arguments: Mapping[int, A], timeout: float = TIMEOUT
    ) -> tuple[dict[int, R], dict[int, str]]:
        """The replies, and the causes of the failures, by broker."""
        replies: dict[int, R] = {}
        failures: dict[int, str] = {}

        async def ask(broker_id: int) -> None:
            try:
                replies[broker_id] = await self.ask(broker_id, call, arguments[broker_id], timeout)
            except KafkaError as error:
                failures[broker_id] = error.message or error.code.name

        async with asyncio.TaskGroup() as group:
            for asked_id in sorted(arguments):
                group.create_task(ask(asked_id))
        return replies, failures

    async def command(self, command: BucketCommand) -> MetadataImage:
        """An image with the command's effect."""
        reply = await self._base.controller.call(command, TIMEOUT)
        assert isinstance(reply, BucketReply)
        return await self.image_from(reply.offset)

    async def confirmed_image(self) -> MetadataImage:
        """An image with all that the controller had committed before the call."""
        return await self.command(ConfirmMetadata())

    async def image_from(self, offset: int, timeout: float = TIMEOUT) -> MetadataImage:
        """The newest image, once it has `offset`. Unlike the published image, it has all partitions."""
        replicas = self._base.replicas
        if not await self._base.metadata.wait_until(lambda _: replicas.image_offset >= offset, timeout):
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, "the metadata did not arrive in time")
        return replicas.image


def serving_brokers(image: MetadataImage) -> list[int]:
    """The brokers that may lead."""
    return sorted(broker.broker_id for broker in image.brokers.values() if not broker.fenced)
