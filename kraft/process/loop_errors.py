"""Keeps the event loop from reporting an abandoned TLS connection as a bug."""

import asyncio
import traceback
from typing import Any


def report_loop_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """An exception handler for `loop`.

    When a dial times out just as its TLS handshake ends, uvloop closes the socket without notifying its own
    TLS layer. That layer then writes to the closed socket, or keeps an error that nobody awaits. The dial has
    reported its timeout already.
    """
    error = context.get("exception")
    is_closed_socket = isinstance(error, RuntimeError) and "the handler is closed" in str(error)
    if not (error and (is_closed_socket or isinstance(error, OSError)) and _stayed_in_uvloops_tls(error)):
        loop.default_exception_handler(context)


def _stayed_in_uvloops_tls(error: BaseException) -> bool:
    files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
    return files[:1] == ["uvloop/sslproto.pyx"] and all(file.startswith("uvloop/") for file in files)
