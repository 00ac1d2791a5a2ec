"""PrivateCall (key 10000): the calls of `kafkawire.private`. Version 0.

The broker answers the calls in `_OWN_CALLS`, MIRROR_CALLS, ASK_REGISTRY, and those of queues, backups and
Iceberg tables. It forwards every other call to the active controller.
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import msgspec

from kafkawire.access.acls import ResourceType
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import (
    CHECK_BACKUPS,
    CREATE_BACKUP,
    DESCRIBE_BACKUPS,
    GLANCE_AT_BACKUPS,
    RESTORE_TOPIC,
    CheckBackups,
    CreateBackup,
)
from kafkawire.private.call import Nothing
from kafkawire.private.clients import (
    LIST_HINDERED_CLIENTS,
    LIST_UNSUPPORTED_CLIENTS,
    HinderedClient,
    UnsupportedClient,
)
from kafkawire.private.disks import (
    DESCRIBE_DAMAGE,
    DESCRIBE_SPACE,
    DISCARD_DAMAGE,
    LIST_STRAYS,
    REMOVE_STRAYS,
)
from kafkawire.private.iceberg import ICEBERG_CALLS
from kafkawire.private.load import DESCRIBE_LOAD, BrokerLoad
from kafkawire.private.mirrors import MIRROR_CALLS
from kafkawire.private.queues import DESCRIBE_TASKS, FINISHED_TASKS, FinishedTasks, GroupTasks
from kafkawire.private.registry import ASK_REGISTRY
from kafkawire.private.restore_points import POINT_CALLS
from kafkawire.private.table import PRIVATE_CALLS
from kafkawire.protocol.cluster.private_call import PrivateCallRequest, PrivateCallResponse
from kraft.server.broker.access.rights import caller_of
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.cluster.damage_calls import describe_damage, discard_damage
from kraft.server.broker.handlers.cluster.disk_calls import describe_space, list_strays, remove_strays
from kraft.server.broker.handlers.cluster.iceberg_calls import answer_iceberg_call
from kraft.server.broker.handlers.cluster.mirror_calls import MirrorCalls
from kraft.server.broker.handlers.cluster.restore_call import restore_topic
from kraft.server.broker.handlers.cluster.restore_point_calls import answer_point_call
from kraft.server.broker.network.dispatch import Request

MAX_TIMEOUT = 60.0
MAX_GROUPS: Final = 2000
"""Groups in one DESCRIBE_TASKS."""


async def _list_unsupported_clients(context: BrokerContext, _: Nothing) -> list[UnsupportedClient]:
    return context.unsupported_clients.recent()


async def _list_hindered_clients(context: BrokerContext, _: Nothing) -> list[HinderedClient]:
    return context.rights.control.hindered.recent()


async def _describe_load(context: BrokerContext, _: Nothing) -> BrokerLoad:
    return context.load.describe(context.clock.monotonic())


_OWN_CALLS: Final[Mapping[str, Callable[[BrokerContext, Any], Awaitable[object]]]] = {
    LIST_UNSUPPORTED_CLIENTS.name: _list_unsupported_clients,
    LIST_HINDERED_CLIENTS.name: _list_hindered_clients,
    DESCRIBE_LOAD.name: _describe_load,
    DESCRIBE_SPACE.name: describe_space,
    LIST_STRAYS.name: list_strays,
    REMOVE_STRAYS.name: remove_strays,
    DESCRIBE_DAMAGE.name: describe_damage,
}
"""By the call's name: a function from the decoded argument to the reply. It may raise KafkaError."""


class PrivateCallHandler:
    """Handles PrivateCall requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: PrivateCallRequest) -> PrivateCallResponse:
        try:
            return PrivateCallResponse(reply=await self._reply(request, message))
        except KafkaError as error:
            return PrivateCallResponse(error_code=error.code, error_message=error.message or None)

    async def _reply(self, request: Request, message: PrivateCallRequest) -> bytes:
        call = PRIVATE_CALLS.get(message.name)
        if call is None:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"this node does not know {message.name[:100]!r}")
        if len(message.argument) > (limit := call.max_argument_bytes):
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"an argument may have at most {limit} bytes")
        argument = bytes(message.argument)
        if call is DESCRIBE_TASKS:
            return msgspec.json.encode(await self._tasks(request, DESCRIBE_TASKS.decode_argument(argument)))
        if call is FINISHED_TASKS:
            return msgspec.json.encode(
                await self._finished(request, FINISHED_TASKS.decode_argument(argument))
            )
        if call is ASK_REGISTRY:
            asked = ASK_REGISTRY.decode_argument(argument)
            return msgspec.json.encode(
                await self._context.registry.service.request(caller_of(request), asked)
            )
        if call in (DESCRIBE_BACKUPS, CHECK_BACKUPS, CREATE_BACKUP):
            return msgspec.json.encode(await self._backups(request, call.decode_argument(argument)))
        if call is RESTORE_TOPIC:
            return msgspec.json.encode(
                await restore_topic(self._context, request, call.decode_argument(argument))
            )
        if call is DISCARD_DAMAGE:
            return msgspec.json.encode(
                await discard_damage(self._context, request, call.decode_argument(argument))
            )
        if call is GLANCE_AT_BACKUPS:
            return msgspec.json.encode(
                await self._context.bucket.glance(self._context.rights.topic_filter(request))
            )
        if call in ICEBERG_CALLS:
            reply = await answer_iceberg_call(self._context, request, call, call.decode_argument(argument))
            return msgspec.json.encode(reply)
        if call in MIRROR_CALLS:
            calls = MirrorCalls(self._context, request)
            return msgspec.json.encode(await calls.answer(call.name, call.decode_argument(argument)))
        if answer := _OWN_CALLS.get(call.name):
            return msgspec.json.encode(await answer(self._context, call.decode_argument(argument)))
        timeout = min(MAX_TIMEOUT, max(1.0, message.timeout_ms / 1000))
        if call in POINT_CALLS:
            reply = await answer_point_call(self._context, request, call.decode_argument(argument), timeout)
            return msgspec.json.encode(reply)
        return await self._context.controller.forward_private(call.name, argument, timeout)

    async def _backups(self, request: Request, asked: Nothing | CheckBackups | CreateBackup) -> object:
        bucket = self._context.bucket
        is_visible = self._context.rights.topic_filter(request)
        if isinstance(asked, CreateBackup):
            return await bucket.service.backup.create(
                asked.ticket, is_visible, despite_damage=asked.despite_damage
            )
        if isinstance(asked, CheckBackups):
            return await bucket.check(is_visible, asked.timeout_ms / 1000)
        return await bucket.describe(is_visible)

    async def _finished(self, request: Request, group_id: str) -> list[FinishedTasks]:
        rights = self._context.rights
        if not rights.allows(request, FINISHED_TASKS.needs, ResourceType.GROUP, group_id):
            raise KafkaError(ErrorCode.GROUP_AUTHORIZATION_FAILED)
        return await self._context.shares.groups.states.finished_tasks(group_id, rights.topic_filter(request))

    async def _tasks(self, request: Request, group_ids: list[str]) -> list[GroupTasks]:
        if len(group_ids) > MAX_GROUPS:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"a call may name at most {MAX_GROUPS} groups")
        rights = self._context.rights
        allowed = {
            group_id: rights.allows(request, DESCRIBE_TASKS.needs, ResourceType.GROUP, group_id)
            for group_id in group_ids
        }
        found = await self._context.shares.task_counter.count(
            list(filter(allowed.get, allowed)), rights.topic_filter(request)
        )
        denied = ErrorCode.GROUP_AUTHORIZATION_FAILED
        return found + [
            GroupTasks(group_id, denied) for group_id, is_allowed in allowed.items() if not is_allowed
        ]
