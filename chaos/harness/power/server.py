"""The FUSE server for a cluster's disks: `python -m chaos.harness.power.server DIRECTORY`.

Mounts a `Volume` and serves kernel requests sequentially. A line `NAME SEED` on the control connection
triggers a power loss. The reply line gives the number of lost changes.
"""

import argparse
import asyncio
import contextlib
import errno
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from random import Random

from chaos.harness.power import protocol
from chaos.harness.power.mounting import mount_fuse
from chaos.harness.power.protocol import FuseRequest, Opcode, failure, parse_request, success
from chaos.harness.power.volume import Inode, Volume, VolumeError
from kraft.process.readiness import NodeAddresses, announce_ready
from kraft.system import posix
from kraft.system.parent_exit import die_with_parent

CAPACITY = 4 * 1024**3
AT_ONCE = 64
"""Requests served before yielding to the event loop."""
CACHED_FOR = 3600
"""Seconds for which the kernel may keep names and attributes."""

NONE = b""


class FileServer:
    """Serves the kernel's requests from a volume.

    With `is_cached`, the kernel caches writes, names and attributes, as for a real disk. A power loss would
    miss that cache.
    """

    def __init__(
        self, volume: Volume, clock: Callable[[], float] = time.time, *, is_cached: bool = False
    ) -> None:
        self._features = protocol.BIG_WRITES | protocol.MAX_PAGES_FLAG
        if is_cached:
            self._features |= protocol.WRITEBACK_CACHE
        self._valid_for = CACHED_FOR if is_cached else 0
        self._volume = volume
        self._clock = clock
        self._owner = posix.os.geteuid()
        self._handlers: dict[int, Callable[[FuseRequest], bytes]] = {
            Opcode.INIT: self._init,
            Opcode.LOOKUP: self._look_up,
            Opcode.GETATTR: lambda request: self._attributes(self._volume.node(request.node)),
            Opcode.SETATTR: self._set_attributes,
            Opcode.MKDIR: self._make_directory,
            Opcode.UNLINK: lambda request: self._remove(request, directory=False),
            Opcode.RMDIR: lambda request: self._remove(request, directory=True),
            Opcode.RENAME: lambda request: self._rename(request, protocol.RENAME_IN.size),
            Opcode.RENAME2: lambda request: self._rename(request, protocol.RENAME2_IN.size),
            Opcode.OPEN: self._open,
            Opcode.OPENDIR: self._open,
            Opcode.CREATE: self._create,
            Opcode.READ: self._read,
            Opcode.WRITE: self._write,
            Opcode.READDIR: self._list,
            Opcode.RELEASE: self._release,
            Opcode.RELEASEDIR: self._release,
            Opcode.FSYNC: self._sync,
            Opcode.FSYNCDIR: self._sync,
            Opcode.STATFS: self._status,
            Opcode.FLUSH: lambda _: NONE,
            Opcode.ACCESS: lambda _: NONE,
            Opcode.DESTROY: lambda _: NONE,
        }

    def serve(self, request: FuseRequest) -> bytes | None:
        """Return the complete reply, or None if the request takes no reply."""
        if request.opcode in protocol.UNANSWERED:
            return None
        handler = self._handlers.get(request.opcode)
        if handler is None:
            return failure(request.unique, errno.ENOSYS)
        try:
            return success(request.unique, handler(request))
        except VolumeError as error:
            return failure(request.unique, error.number)

    def _init(self, request: FuseRequest) -> bytes:
        _, _, read_ahead, flags = protocol.INIT_IN.unpack_from(request.body)
        wanted = flags & self._features
        return protocol.INIT_OUT.pack(
            protocol.MAJOR, protocol.MINOR, read_ahead, wanted, 16, 12, protocol.MAX_WRITE, 1,
            protocol.MAX_PAGES, 0, 0, 0,
        )  # fmt: skip

    def _stat(self, node: Inode) -> bytes:
        return protocol.attributes(
            node.number, len(node.data), node.mode, node.changed_at,
            directory=node.is_directory, owner=self._owner,
        )  # fmt: skip

    def _entry(self, node: Inode) -> bytes:
        return protocol.ENTRY_OUT.pack(node.number, 0, self._valid_for, self._valid_for, 0, 0) + self._stat(
            node
        )

    def _attributes(self, node: Inode) -> bytes:
        return protocol.ATTR_OUT.pack(self._valid_for, 0, 0) + self._stat(node)

    def _look_up(self, request: FuseRequest) -> bytes:
        return self._entry(self._volume.look_up(request.node, protocol.names(request.body)[0]))

    def _set_attributes(self, request: FuseRequest) -> bytes:
        valid, _, _, size, *rest = protocol.SETATTR_IN.unpack_from(request.body)
        node = self._volume.node(request.node)
        if valid & protocol.SET_SIZE:
            self._volume.truncate(node.number, size, self._clock())
        if valid & protocol.SET_MODE:
            node.mode = rest[7]
        return self._attributes(node)

    def _make_directory(self, request: FuseRequest) -> bytes:
        mode, _ = protocol.MKDIR_IN.unpack_from(request.body)
        (name,) = protocol.names(request.body[protocol.MKDIR_IN.size :])
        return self._entry(self._volume.create(request.node, name, mode, self._clock(), directory=True))

    def _remove(self, request: FuseRequest, *, directory: bool) -> bytes:
        self._volume.remove(request.node, protocol.names(request.body)[0], directory=directory)
        return NONE

    def _rename(self, request: FuseRequest, head: int) -> bytes:
        (target,) = protocol.RENAME_IN.unpack_from(request.body)
        old, new = protocol.names(request.body[head:])
        self._volume.rename(request.node, old, target, new)
        return NONE

    def _opened(self, node: Inode) -> bytes:
        node.opens += 1
        return protocol.OPEN_OUT.pack(node.number, 0, 0)

    def _open(self, request: FuseRequest) -> bytes:
        return self._opened(self._volume.node(request.node))

    def _create(self, request: FuseRequest) -> bytes:
        _, mode, _, _ = protocol.CREATE_IN.unpack_from(request.body)
        (name,) = protocol.names(request.body[protocol.CREATE_IN.size :])
        node = self._volume.create(request.node, name, mode, self._clock())
        return self._entry(node) + self._opened(node)

    def _read(self, request: FuseRequest) -> bytes:
        _, offset, size, *_ = protocol.READ_IN.unpack_from(request.body)
        return bytes(self._volume.node(request.node).data[offset : offset + size])

    def _write(self, request: FuseRequest) -> bytes:
        _, offset, size, *_ = protocol.WRITE_IN.unpack_from(request.body)
        start = protocol.WRITE_IN.size
        self._volume.write(request.node, offset, request.body[start : start + size], self._clock())
        return protocol.WRITE_OUT.pack(size, 0)

    def _list(self, request: FuseRequest) -> bytes:
        _, offset, size, *_ = protocol.READ_IN.unpack_from(request.body)
        node = self._volume.node(request.node)
        found = [(".", node.number), ("..", node.number), *node.names.items()]
        listed = b""
        for position, (name, number) in enumerate(found[offset:], offset + 1):
            directory = self._volume.node(number).is_directory
            entry = protocol.directory_entry(number, position, name, directory=directory)
            if len(listed) + len(entry) > size:
                break
            listed += entry
        return listed

    def _release(self, request: FuseRequest) -> bytes:
        node = self._volume.nodes.get(request.node)
        if node is not None:
            node.opens = max(0, node.opens - 1)
            if not node.opens and not node.links:
                self._volume.collect()
        return NONE

    def _sync(self, request: FuseRequest) -> bytes:
        self._volume.node(request.node).sync()
        return NONE

    def _status(self, _: FuseRequest) -> bytes:
        blocks = self._volume.capacity // protocol.BLOCK
        free = (self._volume.capacity - self._volume.used) // protocol.BLOCK
        return protocol.STATFS_OUT.pack(
            blocks, free, free, 1 << 20, 1 << 20, protocol.BLOCK, 255, protocol.BLOCK, 0
        )


class HangingWrites:
    """Lets a large write hang for `seconds`, unless the last hang has only just ended."""

    LARGE = 64 * 1024

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        self._next_at = 0.0

    def hangs(self, size: int, now: float) -> bool:
        """Whether the write request of `size` bytes hangs."""
        if not self.seconds or size < self.LARGE or now < self._next_at:
            return False
        self._next_at = now + 1.25 * self.seconds
        return True


def serve_kernel(
    descriptor: int, server: FileServer, read_delay: float = 0.0, writes: HangingWrites | None = None
) -> None:
    """Serve pending requests. Exits the process when the file system is unmounted."""
    for _ in range(AT_ONCE):
        try:
            data = os.read(descriptor, protocol.BUFFER)
        except BlockingIOError:
            return
        except OSError as error:
            if error.errno == errno.ENODEV:
                raise SystemExit(0) from None
            if error.errno in (errno.ENOENT, errno.EINTR):
                continue  # the request was cancelled
            raise
        request = parse_request(memoryview(data))
        reply = server.serve(request)
        loop = asyncio.get_running_loop()
        if read_delay and request.opcode == Opcode.READ:
            loop.call_later(read_delay, _reply, descriptor, reply)
        elif writes is not None and request.opcode == Opcode.WRITE and writes.hangs(len(data), loop.time()):
            loop.call_later(writes.seconds, _reply, descriptor, reply)
        else:
            _reply(descriptor, reply)


def _reply(descriptor: int, reply: bytes | None) -> None:
    if reply is not None:
        with contextlib.suppress(FileNotFoundError):  # the request was cancelled
            os.write(descriptor, reply)


async def serve(directory: Path, ready_fd: int, read_delay: float, write_hang: float = 0.0) -> None:
    """Mount the volume, and serve requests until the process ends."""
    volume = Volume(CAPACITY)
    server = FileServer(volume, is_cached=read_delay > 0)
    descriptor = mount_fuse(directory)
    writes = HangingWrites(write_hang)
    asyncio.get_running_loop().add_reader(descriptor, serve_kernel, descriptor, server, read_delay, writes)

    async def control(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            match line.decode().split():
                case ["/", room]:  # free bytes of the whole volume; -1 lifts the limit
                    volume.capacity = CAPACITY if int(room) < 0 else volume.used + int(room)
                    writer.write(b"0\n")
                case [name, seed]:
                    writer.write(b"%d\n" % volume.power_loss(name, Random(seed)))
            await writer.drain()
        writer.close()

    listening = await asyncio.start_server(control, "127.0.0.1", 0)
    address = listening.sockets[0].getsockname()
    announce_ready(ready_fd, NodeAddresses(0, (address[0], address[1])))
    await listening.serve_forever()


def main() -> int:
    """Parse the command line, and serve."""
    parser = argparse.ArgumentParser(prog="chaos.harness.power.server")
    parser.add_argument("directory", type=Path)
    parser.add_argument("--ready-fd", type=int, required=True)
    parser.add_argument("--parent-pid", type=int, required=True)
    parser.add_argument(
        "--read-delay", type=float, default=0.0, help="seconds that each read takes; writes are then cached"
    )
    parser.add_argument(
        "--write-hang", type=float, default=0.0, help="seconds for which some large writes hang"
    )
    arguments = parser.parse_args()
    die_with_parent(arguments.parent_pid)
    try:
        asyncio.run(
            serve(arguments.directory, arguments.ready_fd, arguments.read_delay, arguments.write_hang)
        )
    except OSError as error:
        print(f"disk: {error.strerror or error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
