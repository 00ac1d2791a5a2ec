"""Reports a service's state to systemd, as `sd_notify(3)` does."""

import socket

from kraft.process.events import Events
from kraft.system import IS_LINUX, posix


def notify_systemd(address: str, **state: str) -> None:
    """Send assignments such as READY="1" to `$NOTIFY_SOCKET`. A failure is logged, and the node goes on."""
    if not IS_LINUX:
        return
    message = "".join(f"{name}={value}\n" for name, value in state.items())
    try:
        with socket.socket(posix.socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            sender.settimeout(1.0)  # the queue of a busy systemd may be full
            sender.sendto(message.encode(), "\0" + address[1:] if address.startswith("@") else address)
    except OSError as error:
        Events("node").warning("systemd.unreachable", socket=address, reason=error.strerror or str(error))
