"""A dial that is cancelled as its TLS handshake ends is no bug, and gets no traceback."""

import asyncio
import contextlib
import gc
import select
import socket

import pytest
import uvloop

from kraft.process.loop_errors import report_loop_error
from tests.transport.test_transport_tls import security


async def cancel_a_dial(peer_answers: bool) -> None:
    loop = asyncio.get_running_loop()
    tls = security().tls
    loop.set_exception_handler(report_loop_error)
    with socket.create_server(("127.0.0.1", 0)) as listening:
        caller = socket.create_connection(listening.getsockname())
        accepted, _ = listening.accept()

    def serve() -> None:
        with contextlib.suppress(OSError), accepted:
            if peer_answers:
                tls.server_context().wrap_socket(accepted, server_side=True).close()
            else:
                accepted.recv(65536)

    serving = loop.run_in_executor(None, serve)
    dial = asyncio.create_task(
        loop.create_connection(
            asyncio.Protocol, sock=caller, ssl=tls.client_context(), server_hostname="127.0.0.1"
        )
    )
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    select.select([caller], [], [], 1)  # the peer's reaction arrives before the dial's next step
    dial.cancel()
    await asyncio.wait([dial, serving])
    del dial
    gc.collect()
    loop.call_exception_handler({"message": "a bug", "exception": RuntimeError("the handler is closed")})


@pytest.mark.parametrize("peer_answers", [True, False])
def test_only_bugs_are_reported(caplog: pytest.LogCaptureFixture, peer_answers: bool) -> None:
    uvloop.run(cancel_a_dial(peer_answers))
    assert [each.getMessage() for each in caplog.records if each.levelname == "ERROR"] == ["a bug"]
