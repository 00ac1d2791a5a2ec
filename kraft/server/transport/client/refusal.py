"""Ends a new node that its controllers refuse, since waiting would not correct its settings.

A node that has ever been admitted keeps trying instead: its cluster may be in the middle of a change of the
secret or of the certificates.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection
from typing import Final

from kraft.server.transport.client.client import MakePeer
from kraft.server.transport.errors import AuthenticationError, NotPermittedError
from kraft.server.transport.handshake import ANY_NODE

CHECK_INTERVAL: Final = 2.0
PATIENCE: Final = 10.0
"""Seconds for which all controllers must refuse the node."""
PATIENCE_FOR_PERMISSION: Final = 60.0
"""A script may add the node's ACL meanwhile. This is Kafka's `initial.broker.registration.timeout.ms`."""


async def lasting_refusal(
    controllers: Collection[tuple[str, int]], make_peer: MakePeer, is_admitted: Callable[[], bool]
) -> str | None:
    """Wait until all `controllers` have refused this node for long, and return one's reason.

    Returns None once the node is admitted. A controller that does not respond has not refused.
    """
    await asyncio.sleep(CHECK_INTERVAL)  # most nodes are admitted by now, and dial nothing
    if is_admitted():
        return None
    peers = [make_peer(ANY_NODE, address, lambda: None, lambda: None) for address in sorted(controllers)]
    async with contextlib.AsyncExitStack() as stack:
        for peer in peers:
            peer.start()
            stack.push_async_callback(peer.close)
        refused_for = 0.0
        while peers and not is_admitted() and not any(peer.connected for peer in peers):
            errors = [peer.last_error for peer in peers]
            is_refused = all(isinstance(error, AuthenticationError) for error in errors)
            lacks_permission = any(isinstance(error, NotPermittedError) for error in errors)
            refused_for = refused_for + CHECK_INTERVAL if is_refused else 0.0
            if refused_for >= (PATIENCE_FOR_PERMISSION if lacks_permission else PATIENCE):
                return str(errors[0])
            await asyncio.sleep(CHECK_INTERVAL)
    return None
