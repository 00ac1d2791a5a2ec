"""A dispatcher that closes in the pass in which a request arrives."""

import asyncio
import inspect
from types import SimpleNamespace
from typing import Any

from kafkawire.apis import ApiKey
from kraft.server.broker.access.gate import PermissionGate
from kraft.server.broker.access.permissions import PERMISSIONS
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.dispatch import Dispatcher
from kraft.server.broker.network.listener import Listeners
from kraft.server.stepping.turns import Turns

LIST_GROUPS = bytes.fromhex("0010 0001 00000007 ffff")


async def test_the_handler_of_a_new_request_is_ended() -> None:
    handling = asyncio.Event().wait()
    context: Any = SimpleNamespace(rights=SimpleNamespace(enabled=False))
    handlers: Any = {ApiKey.LIST_GROUPS: lambda *_: handling}
    connection = Listeners(lambda *_: None, ConnectionLimits()).connection("PLAINTEXT")
    gate = PermissionGate(context, PERMISSIONS)
    dispatcher = Dispatcher({}, handlers, gate, Turns(float), print, advertised=())
    dispatcher.dispatch(connection, memoryview(LIST_GROUPS))
    await dispatcher.close()
    assert inspect.getcoroutinestate(handling) == inspect.CORO_CLOSED
