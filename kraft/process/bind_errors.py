"""Words the failure to bind a port, for nodes and commands alike."""

import socket

from kraft.system.sockets import error_text


def bind_failure(address: object, cause: Exception | str) -> str:
    """A message like `cannot listen on localhost:9092: address already in use`."""
    if isinstance(cause, OSError) and cause.errno and cause.strerror:
        # asyncio's own text repeats the address. The number of a failed name lookup is not an errno.
        cause = (cause.strerror if isinstance(cause, socket.gaierror) else error_text(cause.errno)).lower()
    return f"cannot listen on {address}: {cause}"
