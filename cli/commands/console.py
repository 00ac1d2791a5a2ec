"""`kraft console`: serves the browser console for any Kafka cluster."""

import asyncio
from contextlib import suppress
from ipaddress import ip_network
from typing import TYPE_CHECKING, Annotated, Final

import typer

from cli.contexts.protection import context_in_force
from cli.contexts.store import ClusterContext
from cli.frame.connection import choose_settings
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.stop_signals import interrupt_on_stop_signals
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.process.bind_errors import bind_failure

if TYPE_CHECKING:
    from kraft.admin.console.login.brokers import BrokerLogin

DEFAULT_PORT: Final = 8080

Port = Annotated[int, typer.Option(min=0, max=65535, help="Port of the page; 0 picks a free port")]
Listen = Annotated[str, typer.Option(metavar="ADDRESS", help="Address to listen on")]
AllowWrites = Annotated[bool, typer.Option("--allow-writes", help="Let the console change the cluster")]
AllowNetwork = Annotated[
    list[str] | None,
    typer.Option(
        metavar="CIDR", help="An allowed network besides loopback, like 10.0.0.0/8; can be repeated"
    ),
]
AllowHost = Annotated[
    list[str] | None,
    typer.Option(metavar="NAME", help="An allowed host name besides localhost; can be repeated"),
]
Login = Annotated[
    bool, typer.Option("--login", help="Ask each user for a password or token, and act as that user")
]

noun = Noun()


@noun.command(
    task="serve the console",
    connect=False,
    examples=[
        "kraft console  # needs Ctrl-C to stop",
        "kraft console --allow-writes --port 8081  # needs Ctrl-C to stop",
    ],
)
async def console(
    session: Invocation,
    port: Port = DEFAULT_PORT,
    listen: Listen = "127.0.0.1",
    allow_writes: AllowWrites = False,
    allow_network: AllowNetwork = None,
    allow_host: AllowHost = None,
    login: Login = False,
) -> None:
    """Serve the console for a browser, and its JSON API.

    Without --login, every allowed caller acts with this command's credentials.
    """
    from kraft.admin.console.app import create_console, serving
    from kraft.admin.console.guard import LOOPBACK, AccessRules
    from kraft.admin.console.state import ConsoleOptions

    try:
        access = AccessRules((*LOOPBACK, *map(ip_network, allow_network or ())), tuple(allow_host or ()))
    except ValueError as error:
        raise invalid(f"--allow-network: {error}", "Write it like 10.1.2.3 or 10.0.0.0/8.") from None
    brokers, context = await _choose_cluster(session, login)
    target = brokers.nobody if brokers else session.target
    options = ConsoleOptions(
        name=context.name,
        colour=context.colour,
        protected=context.protected,
        writable=allow_writes,
        access=access,
        login=brokers,
    )
    try:
        url = await session.resources.enter_async_context(
            serving(create_console(target, options), listen, port)
        )
    except OSError as error:
        reason = bind_failure(f"{listen}:{port}", error)
        raise OperationError(FailureKind.CONFLICT, reason, "Choose another --port or --listen.") from None
    if allow_network and listen == "127.0.0.1":
        session.warn("other machines cannot reach 127.0.0.1. Add --listen 0.0.0.0")
    elif allow_network and login:
        session.warn("passwords cross the network unencrypted. Put a proxy with TLS in front of the console")
    mode = "writable" if allow_writes else "read-only"
    interrupt_on_stop_signals(session)
    session.show(
        {"url": url, "writable": allow_writes},
        lambda: [f"console of {context.name}: {url}   ({mode}; Ctrl-C stops)"],
        [url],
    )
    await _until_interrupted(session, allow_writes)


async def _choose_cluster(session: Invocation, login: bool) -> tuple[BrokerLogin | None, ClusterContext]:
    """Check that the cluster responds. With a login, the command needs no credentials, and uses none."""
    from kraft.admin.console.guard import ApiError
    from kraft.admin.console.login.brokers import BrokerLogin

    if not login:
        await session.connect()
        return None, session.context
    settings, timeout, chosen = choose_settings(session.given_options)
    brokers = BrokerLogin(settings, timeout)
    try:
        await brokers.mechanisms()
    except ApiError as error:
        raise OperationError(FailureKind.UNAVAILABLE, error.problem.reason, error.problem.next_step) from None
    return brokers, context_in_force(brokers.nobody, chosen)


async def _until_interrupted(session: Invocation, writable: bool) -> None:
    """Wait for Ctrl-C, the regular end. Running plans then finish, unless a second Ctrl-C follows."""
    with suppress(asyncio.CancelledError):
        await asyncio.Event().wait()
    if writable:
        session.done("the confirmed changes, but only a part of a replay that was running")
