"""The program that runs a node's console. `kraft.server.gateway.process` describes its connections."""

import asyncio
import gc
import os
import socket
import sys
from typing import Final

import msgspec

from kraft.admin.console.app import create_console, running
from kraft.admin.console.garbage import collect_garbage
from kraft.admin.console.handover import TRUSTED_VARIABLE, ChildSettings
from kraft.admin.console.login.brokers import BrokerLogin
from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.target import DEFAULT_TIMEOUT, Target
from kraft.client.security.tls import client_context
from kraft.process.events import configure_logging
from kraft.process.name_lookups import run_with_lookups
from kraft.system import children
from kraft.system.parent_exit import die_with_parent

GC_THRESHOLD: Final = 50_000
"""The threshold of a garbage collection. With the default, collections take a quarter of a large sample."""


def _client_settings(settings: ChildSettings) -> dict[str, object]:
    listener = settings.listener
    client: dict[str, object] = {
        "bootstrap.servers": ",".join(settings.brokers),
        "client.id": "kraft-console",
    }
    if listener.protocol != "PLAINTEXT":
        client["security.protocol"] = listener.protocol
    if listener.has_tls:
        trusted = "".join(text for name, text in os.environ.items() if name.startswith(TRUSTED_VARIABLE))
        context = client_context(trusted or None, check_hostname=listener.checks_hostname)
        client["ssl.context"] = context
        if trusted and listener.trusts_system:
            context.load_default_certs()
    return client


async def _serve(settings: ChildSettings, control: socket.socket) -> None:
    client = _client_settings(settings)
    login = BrokerLogin(client, DEFAULT_TIMEOUT) if settings.listener.has_login else None
    options = ConsoleOptions(name=settings.cluster_id, writable=settings.writable, access=None, login=login)
    target = login.nobody if login else Target(client)
    collecting = asyncio.create_task(collect_garbage())
    async with running(create_console(target, options)) as port:
        while connection := await asyncio.to_thread(children.receive_socket, control):
            await asyncio.get_running_loop().connect_accepted_socket(port.accept, connection)
    collecting.cancel()
    await target.close(failing=True)


def main() -> None:
    """Serve until the node closes the control socket."""
    settings = msgspec.json.decode(sys.argv[1], type=ChildSettings)
    die_with_parent(settings.parent_pid)
    children.lower_priority()  # the node goes first when a search competes for a core
    gc.freeze()
    gc.set_threshold(GC_THRESHOLD)
    configure_logging(settings.log_format, node_id=settings.node_id)
    with children.parent_socket() as control:
        run_with_lookups(_serve(settings, control))


if __name__ == "__main__":
    main()
