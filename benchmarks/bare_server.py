"""The minimal work for a produce request in Python: frame, checksum, write, fixed response.

    python -m benchmarks.bare_server FILE RESPONSE_SIZE

Prints its port, then serves until its standard input ends. Uses the same event loop as a node.
"""

import asyncio
import os
import sys
from typing import cast

from crc32c import crc32c

from kafkawire.frames import FrameReader


class BareServer(asyncio.BufferedProtocol):
    """One connection. Sends its responses once per received chunk."""

    def __init__(self, descriptor: int, response: bytes) -> None:
        self._frames = FrameReader(max_frame=1 << 20)
        self._descriptor = descriptor
        self._response = response
        self._position = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._frames.get_buffer(sizehint)

    def buffer_updated(self, nbytes: int) -> None:
        self._frames.received(nbytes)
        responses = []
        while (frame := self._frames.next_frame()) is not None:
            crc32c(frame)
            os.pwrite(self._descriptor, frame, self._position)
            self._position += len(frame)
            responses.append(self._response)
        self._transport.write(b"".join(responses))


async def serve(path: str, response_size: int) -> None:
    """Serve until standard input ends."""
    response = (response_size - 4).to_bytes(4, "big") + bytes(response_size - 4)
    descriptor = os.open(path, os.O_CREAT | os.O_RDWR)
    loop = asyncio.get_running_loop()
    server = await loop.create_server(lambda: BareServer(descriptor, response), "127.0.0.1", 0)
    print(server.sockets[0].getsockname()[1], flush=True)
    await loop.run_in_executor(None, sys.stdin.read)
    server.close()


if __name__ == "__main__":
    try:
        import uvloop
    except ImportError:
        asyncio.run(serve(sys.argv[1], int(sys.argv[2])))
    else:
        uvloop.run(serve(sys.argv[1], int(sys.argv[2])))
