"""The registry as any broker offers it: takes commands to the coordinator, and repeats them in a failover."""

import asyncio
from collections import Counter
from typing import Any, Final

import msgspec

from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.finding import find_guid, find_id
from coordinator.schemas.names import qualified
from coordinator.schemas.references import source_of
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import Source
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.registry import RegistryRequest, RegistryResponse
from kraft.server.backoff import Backoff
from kraft.server.broker.coordination.runtime import CoordinatorRuntime
from kraft.server.broker.registry.adopting import Adoption
from kraft.server.broker.registry.commands import Ask, Command, Find, FoundSchema
from kraft.server.broker.registry.context import EXECUTE, RegistryContext
from kraft.server.broker.registry.parser import Parser
from kraft.server.broker.registry.rest.api import RestApi, answer_without_state, refusal
from kraft.server.broker.registry.visit import FirstWriteError, Visit
from kraft.server.broker.registry.workers import WALL_SECONDS, Workers
from kraft.server.security.audit import AuditedCaller
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from metadata.image import SCHEMAS

RETRY_SECONDS: Final = 20.0
"""Time for which a command is repeated. Covers the replacement of a paused broker."""
CALL_SECONDS: Final = 2 * WALL_SECONDS
MAX_PENDING_BYTES: Final = 32 << 20
"""Limit of one broker's unanswered commands. Reads and other commands are counted apart."""
COMMAND_BYTES: Final = 32 << 10
"""The weight of a command beside its body. Keeps the commands below the calls that a link allows."""

_UNCERTAIN: Final = ErrorCode.REQUEST_TIMED_OUT
"""The command may have taken effect."""
_COMMANDS: Final = msgspec.msgpack.Decoder(Command)


class RegistryService:
    """The registry of the cluster. `responses` counts the statuses of `request`."""

    def __init__(
        self, context: RegistryContext, runtime: CoordinatorRuntime[RegistryShard], responses: Counter[int]
    ) -> None:
        self._context = context
        self._base = context.base
        self._runtime = runtime
        self._responses = responses
        self._workers = Workers()
        self._parser = Parser(context.run_job or self._workers.run)
        self._api = RestApi(context.access, self._parser)
        self._pending: Counter[bool] = Counter()
        """The bytes of the unanswered reads (True), and of the other commands (False)."""
        self._is_closed = False

    async def request(self, caller: AuditedCaller, request: RegistryRequest) -> RegistryResponse:
        """Answer a request of the REST API, under the caller's ACLs. Each failure is a response."""
        try:
            if (response := answer_without_state(request, self._base.identity.cluster_id)) is None:
                response = msgspec.convert(await self._send(Ask(caller, request)), RegistryResponse)
        except RegistryError as error:
            response = refusal(error.code, error.message)
        self._responses[response.status] += 1
        return response

    async def find(self, id_or_guid: int | str, scope: str = "") -> FoundSchema | None:
        """See `Find`. Checks no ACL. Raises RegistryError while the registry is unavailable."""
        found = await self._send(Find(id_or_guid, scope))
        return None if found is None else msgspec.convert(found, FoundSchema)

    def begin_adoption(self) -> Adoption:
        """Checks no ACL. Raises KafkaError unless this broker is the coordinator."""
        return Adoption(Visit(self._base, self._runtime), self._parser)

    async def close(self) -> None:
        """End the workers, and refuse further commands."""
        self._is_closed = True
        await self._workers.close()

    # -- the way to the coordinator ---------------------------------------------------------------

    async def _send(self, command: Command) -> Any:
        method = "GET"
        weight = COMMAND_BYTES
        if isinstance(command, Ask):
            method = command.request.method
            weight += len(command.request.body)
        is_read = method == "GET"
        if self._pending[is_read] >= MAX_PENDING_BYTES:
            raise RegistryError(Code.TIMEOUT, "Too many requests are waiting for the registry. Try again.")
        self._pending[is_read] += weight
        try:
            # A second DELETE of `latest` would take another version.
            return await self._repeat(command, may_run_twice=method != "DELETE")
        finally:
            self._pending[is_read] -= weight

    async def _repeat(self, command: Command, *, may_run_twice: bool) -> Any:
        monotonic = self._base.clock.monotonic
        deadline = monotonic() + RETRY_SECONDS
        backoff = Backoff(0.01, 0.2)
        while not self._is_closed:
            try:
                return await self._attempt(command)
            except KafkaError as error:
                reason = error.message or error.code.name
                if error.code is ErrorCode.UNSUPPORTED_VERSION:
                    raise RegistryError(Code.NOT_PERMITTED, reason) from None
                if error.code is ErrorCode.UNKNOWN_SERVER_ERROR:
                    raise RegistryError(Code.STORE, f"The request has failed: {reason}.") from None
                if error.code is _UNCERTAIN and not may_run_twice:
                    message = f"The delete may or may not have happened: {reason}."
                    raise RegistryError(Code.TIMEOUT, message) from None
                if monotonic() >= deadline:
                    raise RegistryError(Code.NO_LEADER, f"The registry is not available: {reason}.") from None
            await asyncio.sleep(backoff.next())
        raise RegistryError(Code.NO_LEADER, "This broker is shutting down. Ask another broker.")

    async def _attempt(self, command: Command) -> Any:
        base = self._base
        if (topic := base.metadata.image.topics.get(SCHEMAS)) is None:
            if base.replicas.is_disconnected:  # the others may have registered the first schema
                raise KafkaError(
                    ErrorCode.COORDINATOR_NOT_AVAILABLE, "this broker is disconnected from its cluster"
                )
            try:
                return await self._execute(Visit(base, None), command)
            except FirstWriteError:
                await self._context.internal_topics.ensure(SCHEMAS)
                raise KafkaError(ErrorCode.NOT_COORDINATOR, f"{SCHEMAS} is being created") from None
        leader = topic.partitions[0].leader
        if leader == base.identity.node_id:
            return await self._execute(Visit(base, self._runtime), command)
        if (peer := base.broker_links.peer(leader)) is None or peer.is_down:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, f"{SCHEMAS} has no reachable leader")
        try:
            reply = await peer.call(EXECUTE, msgspec.msgpack.encode(command), timeout=CALL_SECONDS)
        except PeerError:
            raise KafkaError(_UNCERTAIN, f"broker {leader} has not answered") from None
        return msgspec.msgpack.decode(reply.value)

    # -- on the coordinator -----------------------------------------------------------------------

    async def execute_for_peer(self, command: bytes) -> CallResult:
        """Answer EXECUTE."""
        reply = await self._execute(Visit(self._base, self._runtime), _COMMANDS.decode(command))
        return CallResult(msgspec.msgpack.encode(reply))

    async def _execute(self, visit: Visit, command: Command) -> object:
        reply: object
        match command:
            case Ask(caller, request):
                reply = await self._api.answer(visit, caller, request)
            case Find():
                reply = _find(visit.shard, command)
        try:
            await visit.settle()
        except KafkaError:
            if visit.has_written:
                raise KafkaError(_UNCERTAIN, "the replicas have not confirmed the change") from None
            raise
        return reply


def _find(shard: RegistryShard, command: Find) -> FoundSchema | None:
    key = command.id_or_guid
    try:
        ids = (
            find_guid(shard, key) if isinstance(key, str) else [find_id(shard, key, qualified(command.scope))]
        )
    except RegistryError:
        return None
    schema = shard.schemas[ids[0]]
    try:
        source = source_of(shard, ids[0].context, schema.content)
    except RegistryError:  # an adopted schema may lack a reference, which a parser then names
        source = Source(schema.content.schema_type, schema.content.schema)
    subjects = dict.fromkeys(subject for schema_id in ids for subject, _ in shard.holders[schema_id])
    return FoundSchema(ids[0], schema, source, tuple(subjects))
