"""Serves the routes of queues, and the outcomes that other brokers pass on to this holder."""

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from functools import partial
from typing import Annotated, Any, Final

import msgspec
from aiohttp import web
from msgspec import Meta

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.errors import KafkaError
from kafkawire.priorities import PRIORITIES, priority_topic
from kafkawire.task_errors import bounded_error
from kraft.client.sharing.deliveries import Delivery
from kraft.server.broker.broker import BrokerServer
from kraft.server.http_api import FINISH_CALL
from kraft.server.http_api.budget import SharedLimit
from kraft.server.http_api.call import RestCall, WaitMs
from kraft.server.http_api.clients import PATIENCE, CallerClients
from kraft.server.http_api.errors import FAILURES, RestCode, RestError, status_of
from kraft.server.http_api.queues.member import QueueMember
from kraft.server.http_api.queues.orphans import finish_orphan
from kraft.server.http_api.queues.receipts import (
    TaskReceipt,
    TaskResult,
    TaskVerb,
    TopicName,
    failed,
    parse_receipt,
)
from kraft.server.http_api.queues.set_up import needs_set_up, set_up_queue
from kraft.server.http_api.relay.serving import RelayedCaller
from kraft.server.http_api.shown import (
    SMALL_BYTES,
    ShownFormat,
    ShownRecord,
    WantedFormat,
    aside,
    shown_content,
)
from kraft.server.security.audit import AuditedAction
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.transport.errors import PeerTimeout, PeerUnavailable

MAX_MEMBERS: Final = 256
MAX_TASKS: Final = 100
"""Tasks in one request."""

_MemberKey = tuple[RelayedCaller, str, str]


class TakeTasks(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The wanted tasks."""

    topic: Annotated[TopicName | None, Meta(description="By default, the topic with the queue's name.")] = (
        None
    )
    max_tasks: Annotated[int, Meta(ge=1, le=MAX_TASKS)] = 1
    timeout_ms: WaitMs = 0
    format: WantedFormat = "json"


class TakenTask(ShownRecord, frozen=True):
    """A record that is locked for the caller."""

    delivery_count: int
    receipt: Annotated[str, Meta(description="Finishes the task at any broker.")]


class TakenTasks(msgspec.Struct, frozen=True):
    """The tasks, which may be fewer than the queue has."""

    tasks: list[TakenTask]
    lock_ms: Annotated[int, Meta(description="The time in which to finish or renew each task.")]


class FinishTasks(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The receipts of tasks."""

    receipts: Annotated[
        list[Annotated[str, Meta(min_length=32, max_length=2048)]], Meta(max_length=MAX_TASKS)
    ]
    error: Annotated[
        str | None,
        Meta(description="For the dead letters of release and reject: one line, and then any traceback."),
    ] = None


class _PassedReceipt(TaskReceipt, frozen=True):
    """A receipt in a FINISH_CALL. A broker before 0.11.0 sends no error, and ignores an error."""

    error: str = ""


class FinishedTasks(msgspec.Struct, frozen=True):
    """The results, in the order of the receipts. The first error sets the status."""

    results: list[TaskResult]


class HttpQueues:
    """The members that one broker runs."""

    def __init__(self, broker: BrokerServer, clients: CallerClients) -> None:
        self._broker = broker
        self._clients = clients
        self._limit = SharedLimit(MAX_MEMBERS, "members of queues")
        self._taking: dict[_MemberKey, QueueMember] = {}
        self._by_id: dict[str, QueueMember] = {}
        self._running = OwnedTasks()

    async def take(self, call: RestCall) -> web.StreamResponse:
        """Serve `take`."""
        wanted = await call.body(TakeTasks)
        topic = wanted.topic or call.path["queue"]
        _require_read(call, {topic})
        topics = [await call.client.topic(name) for name in (topic, *_priority_topics(call, topic))]
        if needs_set_up(call, call.path["queue"]):
            await set_up_queue(call, call.path["queue"], topic)
        member = self._member((call.client.caller, call.path["queue"], topic))
        member.subscribe(topics)
        taken = await member.take(wanted.max_tasks, wanted.timeout_ms / 1000)
        try:
            call.check_login()
            size = sum(
                len(delivery.key or b"") + len(delivery.value or b"") + 16 * len(delivery.headers)
                for delivery in taken.values()
            )
            call.hold(size)
            tasks = await aside(partial(_handed_over, taken, wanted.format), is_small=size <= SMALL_BYTES)
        except BaseException:
            member.undo(list(taken))
            raise
        return await call.reply(TakenTasks(tasks, member.lock_ms))

    def _member(self, key: _MemberKey) -> QueueMember:
        if (member := self._taking.get(key)) is None or not member.is_open:
            caller, queue, _ = key
            self._limit.check(caller.principal)
            held = ExitStack()
            client = held.enter_context(self._clients.of(caller))
            held.enter_context(self._limit.holding(caller.principal, 1))
            member = QueueMember(self._broker.context, client, queue)
            self._taking[key] = member
            self._by_id[member.member_id] = member
            held.callback(self._forget, key, member)
            self._running.start(member.run()).add_done_callback(lambda _: held.close())
        return member

    def _forget(self, key: _MemberKey, member: QueueMember) -> None:
        del self._by_id[member.member_id]
        if self._taking.get(key) is member:
            del self._taking[key]

    async def finish(self, verb: TaskVerb, call: RestCall) -> web.StreamResponse:
        """Serve `accept`, `release`, `reject` or `renew`."""
        body = await call.body(FinishTasks)
        receipts = list(map(parse_receipt, body.receipts))
        task_error = bounded_error(body.error or "")
        _require_read(call, {receipt.topic for receipt in receipts})
        by_member: dict[tuple[int, str], list[TaskReceipt]] = {}
        for receipt in dict.fromkeys(receipts):
            if receipt.queue != call.path["queue"]:
                raise RestError(422, f"A receipt belongs to the queue {receipt.queue}.")
            by_member.setdefault((receipt.holder, receipt.member_id), []).append(receipt)
        results: dict[TaskReceipt, TaskResult] = {}
        deadline = asyncio.get_running_loop().time() + PATIENCE
        for alike in by_member.values():
            try:
                async with asyncio.timeout_at(deadline):
                    of_holder = await self._ask_holder(call.principal, verb, alike, task_error)
                    for index, receipt in enumerate(alike):
                        results[receipt] = (
                            of_holder[index]
                            if of_holder
                            else await finish_orphan(call.client, verb, receipt, task_error)
                        )
            except FAILURES as error:
                results = dict.fromkeys(alike, failed(error)) | results
        ordered = [results[receipt] for receipt in receipts]
        code = next((result.error_code for result in ordered if result.error_code), 200)
        return await call.reply(FinishedTasks(ordered), status_of(code))

    async def _ask_holder(
        self, principal: str, verb: TaskVerb, receipts: Sequence[TaskReceipt], task_error: str
    ) -> list[TaskResult] | None:
        """None if the holder or its member is gone."""
        if receipts[0].holder == self._broker.context.node_id:
            return await self._finish_held(principal, verb, receipts, task_error)
        if (peer := self._broker.broker_links.peer(receipts[0].holder)) is not None:
            passed = [(*msgspec.structs.astuple(receipt), task_error) for receipt in receipts]
            with suppress(PeerUnavailable, PeerTimeout, KafkaError):
                reply = await peer.call(
                    FINISH_CALL, msgspec.to_builtins((principal, verb, passed)), timeout=PATIENCE
                )
                return None if reply.value is None else msgspec.convert(reply.value, list[TaskResult])
        return None

    async def finish_for_peer(self, value: Any) -> Any:
        """Serve FINISH_CALL."""
        principal, verb, passed = msgspec.convert(value, tuple[str, TaskVerb, list[_PassedReceipt]])
        receipts = [TaskReceipt(*msgspec.structs.astuple(passed_receipt)[:-1]) for passed_receipt in passed]
        return msgspec.to_builtins(await self._finish_held(principal, verb, receipts, passed[0].error))

    async def _finish_held(
        self, principal: str, verb: TaskVerb, receipts: Sequence[TaskReceipt], task_error: str
    ) -> list[TaskResult] | None:
        if (member := self._by_id.get(receipts[0].member_id)) is None:
            return None
        if member.principal != principal:
            return [failed(RestError(RestCode.DENIED, "Another user has taken the task."))] * len(receipts)
        try:
            results = await member.finish(verb, receipts, task_error)
        except TimeoutError as error:
            return [failed(error)] * len(receipts)
        return None if self._running.is_closed else results

    async def close(self) -> None:
        """End all members. Close their clients first, so that the members release no task."""
        await self._running.close()


def _priority_topics(call: RestCall, topic: str) -> list[str]:
    """The topic's priority topics that exist, and that the caller may read."""
    names = (priority_topic(topic, priority) for priority in PRIORITIES if priority)
    return [
        name
        for name in names
        if name in call.context.metadata.image.topics
        and call.callers.would_allow(call.caller, AuditedAction(AclOperation.READ, ResourceType.TOPIC, name))
    ]


def _require_read(call: RestCall, topics: set[str]) -> None:
    """The leader checks the holder's member. This request may come from another address."""
    call.callers.require(
        call.caller, AuditedAction(AclOperation.READ, ResourceType.GROUP, call.path["queue"])
    )
    for topic in sorted(topics):
        call.callers.require(call.caller, AuditedAction(AclOperation.READ, ResourceType.TOPIC, topic))


def _handed_over(taken: dict[TaskReceipt, Delivery], wanted: ShownFormat) -> list[TakenTask]:
    """The tasks. The deliveries lose their content, which their locks do not need."""
    tasks = []
    for receipt, delivery in taken.items():
        content = shown_content(delivery.key, delivery.value, delivery.headers, wanted)
        tasks.append(
            TakenTask(
                receipt.topic,
                receipt.partition,
                delivery.offset,
                delivery.timestamp,
                *content,
                delivery.count,
                receipt.text(),
            )
        )
        delivery.key = None
        delivery.value = None
        delivery.headers = ()
    return tasks
