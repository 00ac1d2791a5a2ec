"""The messages between a broker and its writer's process, as lines of JSON on a socket pair."""

import asyncio
import socket
from collections.abc import AsyncIterator
from typing import Any, Final, Self

import msgspec

from kafkawire.private.iceberg import TableSettings
from kraft.process.events import LogFormat
from kraft.system.sockets import connect_pair_end
from metadata.controller.commands.bucket_commands import CommitIcebergTable
from metadata.records import IcebergTableRecord

_LONGEST_LINE: Final = 16 << 20


class ChildSettings(msgspec.Struct, frozen=True):
    """The argument of the process. `follows_crash` means that a decoder may have ended the last process."""

    node_id: int
    parent_pid: int
    log_format: LogFormat
    follows_crash: bool
    shares_with_group: bool
    """See `kraft.system.modes`."""


class _Message(msgspec.Struct, frozen=True, tag=True):
    pass


class UseBucket(_Message, frozen=True):
    """The cluster's bucket, with the `object.storage.*` keys. The first message."""

    url: str
    settings: dict[str, str]


class Assign(_Message, frozen=True):
    """Write this table. A later message for the same folder has newer settings, or a newer pointer."""

    topic: str
    settings: TableSettings
    record: IcebergTableRecord
    is_enabled: bool
    """A disabled table is only copied."""


class Unassign(_Message, frozen=True):
    """Stop writing a table."""

    folder: str


class Flush(_Message, frozen=True):
    """Begin a round now. The numbers rise."""

    folder: str
    number: int


class Answer(_Message, frozen=True):
    """The answer to a `Request`."""

    ticket: int
    error: str | None = None


class Dial(_Message, frozen=True):
    """Asks for a Kafka connection. The broker passes one socket for each `Dial`, in their order."""

    broker_id: int


class Report(_Message, frozen=True):
    """The end of a round, which began after the flush `flushed`."""

    folder: str
    flushed: int
    problem: str | None


class CheckStore(_Message, frozen=True):
    """Asks whether the bucket is still this cluster's."""


class Commit(_Message, frozen=True):
    """Asks for the swap of a table's pointer."""

    command: CommitIcebergTable


Question = CheckStore | Commit


class Request(_Message, frozen=True):
    """A question that gets an `Answer`."""

    ticket: int
    question: Question


ToWriter = UseBucket | Assign | Unassign | Flush | Answer
ToBroker = Dial | Report | Request


class MessageLink:
    """One end of the socket pair."""

    def __init__(self, reader: asyncio.StreamReader, transport: asyncio.WriteTransport) -> None:
        self._reader = reader
        self._transport = transport

    @classmethod
    async def over(cls, end: socket.socket) -> Self:
        """Take over a socket."""
        reader = asyncio.StreamReader(_LONGEST_LINE)
        transports = list[Any]()

        class Reading(asyncio.StreamReaderProtocol):
            def connection_made(self, transport: asyncio.BaseTransport) -> None:
                transports.append(transport)
                super().connection_made(transport)

        await connect_pair_end(lambda: Reading(reader), end)
        return cls(reader, transports[0])

    def send(self, message: ToWriter | ToBroker) -> None:
        """Send a message, unless the link has closed."""
        if not self._transport.is_closing():
            self._transport.write(msgspec.json.encode(message) + b"\n")

    async def received(self, kinds: Any) -> AsyncIterator[Any]:
        """The messages, until the link closes."""
        decoder = msgspec.json.Decoder(kinds)
        try:
            while (line := await self._reader.readline()).endswith(b"\n"):
                yield decoder.decode(line)
        except ConnectionError:
            return

    def close(self) -> None:
        """Close the link."""
        self._transport.abort()
