"""Sends every probe as every principal to one server."""

import asyncio
import contextlib
from collections.abc import Sequence

from interop.security.matrix.answers import CLOSED, TOP, summarize
from interop.security.matrix.principals import ANONYMOUS, PRINCIPALS
from interop.security.matrix.probe import Probe
from interop.security.matrix.probes import AFTERWARDS, PROBES
from interop.security.matrix.recording import Answers
from interop.security.matrix.stage import Stage, prepare
from interop.security.servers import SUPER_USER, Server
from interop.security.wire import Connection, error_codes
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kraft.launch.children import concurrently

USERS = tuple(each.name for each in PRINCIPALS if each is not ANONYMOUS)

_PASSING = {ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.CONCURRENT_TRANSACTIONS}
_ATTEMPTS = 100


async def answers_of(server: Server) -> Answers:
    """Prepare a new server, and collect its answers. Raises SetupError."""
    async with contextlib.AsyncExitStack() as stack:

        def connect(user: str | None) -> Connection:
            connection = Connection(server, user)
            stack.push_async_callback(connection.aclose)
            return connection

        roots = [connect(SUPER_USER) for _ in PRINCIPALS]
        stages = await concurrently([prepare(*pair) for pair in zip(roots, PRINCIPALS, strict=True)])
        own = [connect(None if each is ANONYMOUS else each.name) for each in PRINCIPALS]
        columns = await concurrently([_column(*each) for each in zip(stages, own, roots, strict=True)])
    return {
        title: {each.name: column[title] for each, column in zip(PRINCIPALS, columns, strict=True)}
        for title in columns[0]
    }


async def _column(stage: Stage, own: Connection, root: Connection) -> dict[str, str]:
    answers = await _send(stage, own, PROBES)
    await root.create_topics([stage.topic("last")])  # the broker then knows all earlier changes
    return answers | await _send(stage, root, AFTERWARDS)


async def _send(stage: Stage, connection: Connection, probes: Sequence[Probe]) -> dict[str, str]:
    answers = {}
    for probe in probes:
        for stage.turn, stage.version in enumerate(probe.versions, 1):
            answers[probe.title(stage.version)] = await _answer(stage, connection, probe)
            if probe.reconnects:
                await connection.aclose()
    return answers


async def _answer(stage: Stage, connection: Connection, probe: Probe) -> str:
    fields = probe.build(stage)
    if fields.get("acks") == 0:
        # Such a request has no response. The next request shows whether the connection is still open.
        await connection.send(probe.key, fields, stage.version)
        return TOP if await connection.ask(ApiKey.API_VERSIONS, {}, 0) else CLOSED
    for _ in range(_ATTEMPTS):
        response = await connection.ask(probe.key, fields, stage.version)
        if response is None or _PASSING.isdisjoint(error_codes(response)):
            break
        await asyncio.sleep(0.05)
    return summarize(response, stage.version, stage.label, probe.exact)
