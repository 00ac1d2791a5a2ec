"""The program that writes a broker's Iceberg tables. It ends with its link to the broker."""

import asyncio
import itertools
import os
import socket
import sys
import threading
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Final

try:
    Path.cwd()
except FileNotFoundError:  # the broker's directory was removed, and the import of PyIceberg needs one
    os.chdir(os.sep)

import msgspec
import pyarrow as pa

from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import Connection
from kraft.iceberg.reading import TableError
from kraft.iceberg.scratch import remove_abandoned_folders
from kraft.process.events import configure_logging
from kraft.server.iceberg import messages
from kraft.server.iceberg.messages import MessageLink
from kraft.server.iceberg.table_rounds import TableRounds
from kraft.server.object_store.opening import open_store
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.table_folder import ChecksumCache
from kraft.system import children, modes
from kraft.system.parent_exit import die_with_parent
from kraft.system.sockets import connect_pair_end

ROUNDS_AT_ONCE: Final = 2
"""Bounds the memory, however many tables there are. With two, a table that waits does not stop the others."""
_CLIENT: Final = ClusterOptions("kraft-iceberg", connect_timeout=10.0, slow_metadata_timeout=10.0)


class WriterProcess:
    """See `kraft.server.iceberg.table_rounds.Host`."""

    def __init__(self, settings: messages.ChildSettings, link: MessageLink) -> None:
        self.cluster = ClusterClient(f"{settings.node_id}:1", _CLIENT, self._dial)
        self.turns = asyncio.Semaphore(ROUNDS_AT_ONCE)
        self.bucket_url = ""
        self.link = link
        self.checksums: ChecksumCache = {}
        self._follows_crash = settings.follows_crash
        self._store_settings: dict[str, str] = {}
        self._stores: dict[str, ObjectStore] = {}
        self._tables: dict[str, tuple[TableRounds, asyncio.Task[None]]] = {}
        self._tickets = itertools.count()
        self._answers: dict[int, asyncio.Future[messages.Answer]] = {}
        self._dials: deque[asyncio.Future[socket.socket]] = deque()

    async def serve(self) -> None:
        """Follow the broker's messages, until the link closes."""
        async for message in self.link.received(messages.ToWriter):
            match message:
                case messages.UseBucket():
                    self.bucket_url = message.url
                    self._store_settings = message.settings
                    self._stores = {}
                    for rounds, _ in self._tables.values():
                        rounds.wake()
                case messages.Assign() if message.record.folder in self._tables:
                    self._tables[message.record.folder][0].reassign(message)
                case messages.Assign():
                    rounds = TableRounds(self, message, is_careful=self._follows_crash)
                    self._tables[message.record.folder] = rounds, asyncio.create_task(rounds.run())
                case messages.Unassign():
                    self._tables.pop(message.folder)[1].cancel()
                case messages.Flush():
                    self._tables[message.folder][0].flush(message.number)
                case messages.Answer():
                    if not (waiting := self._answers.pop(message.ticket)).done():
                        waiting.set_result(message)

    async def store(self, url: str) -> ObjectStore:
        """See `Host`."""
        stores = self._stores  # new settings replace the dictionary
        if url not in stores:
            stores[url] = await open_store(url, self._store_settings)
        return stores[url]

    async def ask(self, question: messages.Question) -> None:
        """See `Host`."""
        ticket = next(self._tickets)
        waiting = asyncio.get_running_loop().create_future()
        self._answers[ticket] = waiting
        self.link.send(messages.Request(ticket, question))
        answer: messages.Answer = await waiting
        if answer.error is not None:
            raise TableError(answer.error)

    async def _dial(self, make: Callable[[], Connection], host: str, _port: int) -> None:
        """The metadata of a relayed connection give each broker's id as its host."""
        self._dials.append(waiting := asyncio.get_running_loop().create_future())
        self.link.send(messages.Dial(int(host)))
        await connect_pair_end(make, await waiting)

    def take_socket(self, end: socket.socket) -> None:
        """Give a socket of the broker to the oldest dial."""
        if (waiting := self._dials.popleft()).done():
            end.close()
        else:
            waiting.set_result(end)


async def _serve(settings: messages.ChildSettings, control: socket.socket) -> None:
    if (first := children.receive_socket(control)) is None:
        return
    process = WriterProcess(settings, await MessageLink.over(first))
    loop = asyncio.get_running_loop()

    def receive_sockets() -> None:
        while (end := children.receive_socket(control)) is not None:
            loop.call_soon_threadsafe(process.take_socket, end)

    threading.Thread(target=receive_sockets, name="sockets", daemon=True).start()
    await process.serve()
    os._exit(0)  # threads may be in the middle of a round, which nothing needs


def main() -> None:
    """Write tables until the broker closes the link."""
    settings = msgspec.json.decode(sys.argv[1], type=messages.ChildSettings)
    die_with_parent(settings.parent_pid)
    children.lower_priority()  # producers go first when they compete with a table for a core
    pa.set_cpu_count(1)
    configure_logging(settings.log_format, node_id=settings.node_id)
    remove_abandoned_folders()
    closed = modes.closed_to_others(shares_with_group=settings.shares_with_group)
    with closed, children.parent_socket() as control:
        asyncio.run(_serve(settings, control))


if __name__ == "__main__":
    main()
