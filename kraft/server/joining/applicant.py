"""Asks the nodes of a token for admission, until one admits or refuses this node.

Meanwhile the applicant listens on its own node port. There the cluster checks the applicant's address, and a
founder learns that the applicant has no cluster yet.
"""

import asyncio
import contextlib
import math
import time
from collections.abc import AsyncIterator, Mapping
from typing import Final

import msgspec
from aiohttp import web

from kraft.process.bind_errors import bind_failure
from kraft.process.events import Events
from kraft.process.http_port import HttpPort
from kraft.server.binding import bind_host, close_server, start_listening
from kraft.server.config import Address, NetworkConfig
from kraft.server.joining.calls import ask, respond
from kraft.server.joining.errors import JoinError
from kraft.server.joining.exchange import (
    JOIN_PATH,
    Answer,
    Application,
    Deferred,
    Granted,
    Question,
    Refused,
    Waiting,
)
from kraft.server.joining.tokens import JoinToken
from kraft.server.transport.errors import PeerUnavailable
from kraft.server.transport.limits import DEFAULT_LIMITS
from kraft.server.transport.server.routes import PROBES, Routes

ANSWER_TIMEOUT: Final = 20.0
RETRY_INTERVAL: Final = 0.25
LOG_INTERVAL: Final = 10.0
MAX_CALLERS: Final = 64
"""Connections to a waiting node. A further caller displaces the oldest."""
_BACKLOG: Final = 32
_UNNAMED: Final = (
    "none of these names leads to this node. If this is a new cluster, its token or join.nodes must have "
    "the names that its nodes get with --host"
)


class Silent(msgspec.Struct, frozen=True):
    """An address that has given no answer."""

    reason: str


class NoClusterYet(msgspec.Struct, frozen=True):
    """The cluster does not exist yet, and this node is the one to found it."""


def verdict(
    token: JoinToken, attempt: str, answers: Mapping[Address, Answer | Silent], *, is_replica: bool
) -> NoClusterYet | Refused | Deferred:
    """Judge a round without a grant. `is_replica` stands for `--init --join`, the line of a deployment.

    A replica founds only if all addresses of the token answer that they have no cluster. A silent address
    may be a member, so a first replica that has lost its disk does not found a second cluster. An address
    that leads to another address's node may hide a member too.
    """
    is_first = answers[token.addresses[0]] == Waiting(attempt)
    if (
        is_replica
        and token.may_found
        and is_first
        and all(isinstance(answer, Waiting) for answer in answers.values())
    ):
        if len(set(answers.values())) < len(answers):
            return Deferred("two addresses of the join token lead to the same node")
        return NoClusterYet()
    others = {address: answer for address, answer in answers.items() if answer != Waiting(attempt)}
    if not others:
        return Refused(
            "the join token names only this node, so there is no cluster to join. "
            "Use the token of a running node, or create a cluster with --init."
        )
    if not any(isinstance(answer, Deferred) for answer in others.values()):
        for answer in others.values():
            # The name of a new replica often resolves some seconds after its start.
            if isinstance(answer, Refused) and not (is_replica and answer.is_unreachable):
                return answer
    states = [f"{address}: {_state(answer)}" for address, answer in others.items()]
    is_unnamed = len(others) == len(answers) and all(isinstance(answer, Silent) for answer in others.values())
    if is_replica and token.may_found and is_unnamed:
        states.append(_UNNAMED)
    return Deferred("; ".join(states))


def _state(answer: Answer | Silent) -> str:
    return answer.reason if isinstance(answer, Silent | Refused | Deferred) else "has no cluster yet"


async def apply(
    token: JoinToken, application: Application, network: NetworkConfig, *, is_replica: bool
) -> Granted | NoClusterYet:
    """Ask until there is a result. Raises JoinError."""
    await check_ports(network)
    logged_at = -math.inf
    async with listening(network.node_listener, token, application.attempt):
        while True:
            answers = await _ask_all(token, application)
            if isinstance(answers, Granted):
                return answers
            result = verdict(token, application.attempt, answers, is_replica=is_replica)
            if isinstance(result, NoClusterYet):
                return result
            if isinstance(result, Refused):
                raise JoinError(f"cannot join: {result.reason}")
            if time.monotonic() - logged_at >= LOG_INTERVAL:
                logged_at = time.monotonic()
                Events("join").warning("join.waiting", cluster=token.cluster_id, reason=result.reason)
            await asyncio.sleep(RETRY_INTERVAL)


async def _ask_all(token: JoinToken, application: Application) -> Granted | dict[Address, Answer | Silent]:
    """The first grant, or else all answers. A dead node of the token therefore delays no admission."""

    async def answer_of(address: Address) -> Answer | Silent:
        try:
            return await ask(address, token, Question(application), ANSWER_TIMEOUT)
        except PeerUnavailable as error:
            return Silent(str(error))

    tasks = {address: asyncio.create_task(answer_of(address)) for address in token.addresses}
    try:
        for finished in asyncio.as_completed(tasks.values()):
            if isinstance(answer := await finished, Granted):
                return answer
        return {address: task.result() for address, task in tasks.items()}
    finally:
        for task in tasks.values():
            task.cancel()
        await asyncio.wait(tasks.values())


async def check_ports(network: NetworkConfig) -> None:
    """Raise JoinError if the node could not listen, before anything is stored."""
    for address in (*(listener.address for listener in network.listeners), network.node_listener):
        try:
            for bound in await bind_host(*address):
                bound.close()
        except OSError as error:
            raise _bind_error(address, error) from None


def _bind_error(address: Address, error: OSError) -> JoinError:
    return JoinError(f"{bind_failure(address, error)}. Choose two free ports in a row with --port.")


@contextlib.asynccontextmanager
async def listening(address: Address, token: JoinToken, attempt: str) -> AsyncIterator[None]:
    """Answer probes and questions as a node without a cluster. Raises JoinError."""

    async def waiting(_: Question) -> Answer:
        return Waiting(attempt)

    async def handle(request: web.Request) -> web.Response:
        await routes.admit(request)
        if request.path == JOIN_PATH:
            return await respond(request, token, waiting)
        return web.Response(status=503, text="waiting to join\n")

    app = web.Application()
    routes = Routes(app, tls=None, refused=lambda *_: None)
    routes.add("*", "/{path:.*}", handle, PROBES)
    port = HttpPort(app, lambda: MAX_CALLERS, silent_seconds=DEFAULT_LIMITS.handshake_seconds)
    loop = asyncio.get_running_loop()
    await port.start()
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(port.close)
        try:
            for bound in await bind_host("" if address.host == "::" else address.host, address.port):
                start_listening(bound, _BACKLOG)
                server = await loop.create_server(port.accept, sock=bound, backlog=_BACKLOG)
                stack.push_async_callback(close_server, server)
        except OSError as error:
            raise _bind_error(address, error) from None
        yield
