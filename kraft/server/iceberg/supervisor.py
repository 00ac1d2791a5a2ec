"""Runs one child process while this broker has tables to write, and starts the child again after a crash."""

import asyncio
import contextlib
import os
import socket
import sys
from collections.abc import Callable, Mapping
from functools import partial
from importlib.util import find_spec
from typing import Final, assert_never

import msgspec

from kafkawire.access.authorizer import TABLE_WRITER
from kafkawire.errors import KafkaError
from kafkawire.private.iceberg import NO_EXTRA
from kraft.process.events import Events, LogFormat
from kraft.server.backoff import Backoff
from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.iceberg.service import IcebergService
from kraft.server.broker.part import Stage
from kraft.server.http_api.relay.dialing import Relay
from kraft.server.http_api.relay.serving import RelayedCaller
from kraft.server.iceberg import messages
from kraft.server.iceberg.bridge import bridge
from kraft.server.iceberg.messages import Assign, MessageLink, UseBucket
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.system import children, modes
from kraft.system.child_exit import watch_exit
from kraft.system.extras import how_to_get
from kraft.system.passed_sockets import ChildConnector
from logstore.remote.extents import BucketError

FLUSH_WAIT: Final = 1.0
MAX_TICKETS: Final = 1000
FIRST_PAUSE: Final = 0.5
LONGEST_PAUSE: Final = 30.0
"""Seconds between the end of a child and the start of the next."""
_LIBRARIES: Final = ("pyarrow", "pyiceberg")


class Supervisor:
    """Follows the metadata, and keeps the child's tables equal to the tables that this broker writes."""

    def __init__(
        self, broker: BrokerServer, service: IcebergService, relay: Relay, log_format: LogFormat
    ) -> None:
        self._broker = broker
        self._service = service
        self._relay = relay
        self._log_format = log_format
        self._events = Events("broker")

    async def run(self) -> None:
        """Work until cancelled."""
        await self._broker.reached(Stage.SERVING)
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        follows_crash = False
        now = self._service.base.clock.monotonic
        while True:
            while not self._own_tables():
                self._service.problems.clear()
                await self._broker.metadata.changed()
            began = now()
            try:
                has_extra = all(map(find_spec, _LIBRARIES))
                no_extra = f"{NO_EXTRA}: {how_to_get('iceberg')}"
                problem = await self._run_child(follows_crash) if has_extra else no_extra
            except OSError as error:
                problem = f"the writer's process fails: {error}"
            follows_crash = problem is not None
            if problem is None or now() - began > LONGEST_PAUSE:
                backoff.reset()
            if problem is not None:
                for folder, table in self._own_tables().items():
                    self._service.note_problem(folder, table.topic, problem)
                await asyncio.sleep(backoff.next())

    def _own_tables(self) -> dict[str, Assign]:
        tables = self._service.tables
        own_id = self._broker.context.node_id
        return {
            table.record.folder: Assign(
                table.topic.name, tables.settings(table.topic), table.record, table.is_enabled
            )
            for table in tables.by_id.values()
            if table.record is not None and table.writer_id == own_id and tables.image.bucket.url
        }

    def _bucket(self) -> UseBucket:
        image = self._service.tables.image
        return UseBucket(image.bucket.url, self._service.base.configuration.store_settings(image))

    async def _run_child(self, follows_crash: bool) -> str | None:
        """Returns None when no table is left, or else the way in which the child has ended."""
        settings = messages.ChildSettings(
            self._broker.context.node_id,
            os.getpid(),
            self._log_format,
            follows_crash,
            modes.is_shared_with_group(),
        )
        # The node's own variables may hold the cluster's secret.
        environment = {
            name: text for name, text in os.environ.items() if not name.startswith(("KAFKA_", "KRAFT_"))
        }
        environment["PYTHONPATH"] = os.pathsep.join(sys.path)
        command = [
            sys.executable,
            "-P",
            "-m",
            "kraft.server.iceberg.child",
            msgspec.json.encode(settings).decode(),
        ]
        child, control = children.start_with_socket(command, environment, stderr=None)
        ended = watch_exit(child)
        self._events.info("iceberg.writer_started", pid=child.pid)
        connector = ChildConnector(child, control)
        try:
            link = await MessageLink.over(connector.connect())
            session = _Session(self._service, self._relay, link, connector.connect)
            with self._service.writer_running(session.flush):
                is_idle = await self._follow(session)
        finally:
            connector.close()
            child.kill()  # a writer may end at any moment, since only the swap of a pointer counts
            status = await ended  # also when the node stops, which must leave no zombie
        return None if is_idle else f"the writer's process has exited with {children.describe_exit(status)}"

    async def _follow(self, session: _Session) -> bool:
        """Returns whether no table is left. Otherwise the child has closed the link."""

        async def assign() -> None:
            while tables := self._own_tables():
                session.assign(self._bucket(), tables)
                await self._broker.metadata.changed()

        tasks = asyncio.create_task(assign()), asyncio.create_task(session.serve())
        assigning, serving = tasks
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            (assigning if assigning.done() else serving).result()
            return assigning.done()
        finally:
            for task in tasks:
                task.cancel()
            await session.close()


class _Session:
    """The broker's side of one child."""

    def __init__(
        self,
        service: IcebergService,
        relay: Relay,
        link: MessageLink,
        new_socket: Callable[[], socket.socket],
    ) -> None:
        self._service = service
        self._relay = relay
        self._link = link
        self._new_socket = new_socket
        self._bucket: UseBucket | None = None
        self._tables: Mapping[str, Assign] = {}
        self._last_flush = 0
        self._flushes: dict[tuple[str, int], tuple[int, asyncio.Event]] = {}
        """The number and the success of the latest flushes, by folder and ticket."""
        self._answering = OwnedTasks()

    def assign(self, bucket: UseBucket, tables: Mapping[str, Assign]) -> None:
        """Send the differences."""
        if bucket != self._bucket:
            self._link.send(bucket)
        for folder in self._tables.keys() - tables.keys():
            self._link.send(messages.Unassign(folder))
        for folder in self._service.problems.keys() - tables.keys():
            del self._service.problems[folder]
        for folder, table in tables.items():
            if table != self._tables.get(folder):
                self._link.send(table)
        self._bucket = bucket
        self._tables = tables

    async def flush(self, folder: str, ticket: int) -> bool:
        """See `kraft.server.broker.iceberg.service.Flush`."""
        if folder not in self._tables:
            return False
        if (folder, ticket) not in self._flushes:
            self._last_flush += 1
            self._flushes[folder, ticket] = self._last_flush, asyncio.Event()
            self._link.send(messages.Flush(folder, self._last_flush))
        _, succeeded = self._flushes[folder, ticket]
        if len(self._flushes) > MAX_TICKETS:
            del self._flushes[next(iter(self._flushes))]
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(FLUSH_WAIT):
                await succeeded.wait()
        return succeeded.is_set()

    async def serve(self) -> None:
        """Answer the child until the link closes. Raises OSError."""
        async for message in self._link.received(messages.ToBroker):
            match message:
                case messages.Dial():
                    caller = RelayedCaller(*TABLE_WRITER)
                    connect = partial(self._relay.connect, caller, broker_id=message.broker_id)
                    await bridge(self._new_socket(), connect)
                case messages.Request():
                    self._answering.start(self._answer(message))
                case messages.Report() if message.folder in self._tables:
                    self._note(message)

    def _note(self, report: messages.Report) -> None:
        self._service.note_problem(report.folder, self._tables[report.folder].topic, report.problem)
        for (folder, _), (number, succeeded) in self._flushes.items():
            if folder == report.folder and number <= report.flushed and report.problem is None:
                succeeded.set()

    async def _answer(self, request: messages.Request) -> None:
        answer = messages.Answer(request.ticket)
        try:
            match request.question:
                case messages.CheckStore():
                    await self._service.check_store()
                case messages.Commit(command):
                    await self._service.commit(command)
                case _:
                    assert_never(request.question)
        except (BucketError, KafkaError) as error:
            answer = messages.Answer(request.ticket, str(error))
        self._link.send(answer)

    async def close(self) -> None:
        """End the link, and the answers that are under way."""
        self._tables = {}
        self._link.close()
        await self._answering.close()
