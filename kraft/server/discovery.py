"""Finds the controllers through `controller.quorum.bootstrap.servers`, before a node's roles start."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final

from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.broker.cluster.lifecycle import CopiedNodeError
from kraft.server.config import Address, NodeConfig
from kraft.server.controller.quorum_entry import ASK_INTERVAL, KnownQuorum, known_quorum
from kraft.server.ports import advertised_problem
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, STATE_FILE
from kraft.server.transport.client.client import MakePeer, Peer
from kraft.server.transport.errors import PeerError
from kraft.server.transport.handshake import ANY_NODE
from logstore.disk.storage import Storage
from metadata.calls import QUORUM_VOTERS, copied_from

_STANDALONE: Final = "controller.quorum.standalone"
_CALL_TIMEOUT: Final = 2.0
_RETRY_INTERVAL: Final = 5.0
_FOUNDING_TIMEOUT: Final = 3.0
"""Seconds for which a controller with an empty directory looks for an existing quorum."""
_DIAL_POLL: Final = 0.002
_OTHER_QUORUMS_TIMEOUT: Final = 30.0
"""Seconds after its start for which an only voter looks for other quorums."""


async def first_voters(config: NodeConfig, storage: Storage, make_peer: MakePeer) -> dict[int, Address]:
    """The voters with which a controller starts unless its log has others; empty for a learner.

    The configuration decides, with two exceptions. The only bootstrap server may be this controller under
    another name. And a controller with an empty directory must not found a second quorum.
    """
    is_new = not storage.exists(f"{config.metadata_dir}/{LOG_DIRECTORY}/{STATE_FILE}")
    voters = await _choose_voters(config, make_peer, is_new=is_new)
    can_grow = bool(config.settings[_STANDALONE] or config.cluster.bootstrap_servers)
    if is_new and can_grow and voters.keys() == {config.node_id} and not config.is_member:
        Events("quorum").info(
            "quorum.created",
            reason="this controller creates a new, empty quorum",
            advice=f"To join another quorum instead, start with empty directories, without {_STANDALONE}.",
        )
    return voters


async def _choose_voters(config: NodeConfig, make_peer: MakePeer, *, is_new: bool) -> dict[int, Address]:
    voters = dict(config.cluster.voters)
    others = _other_servers(config)
    if not voters and len(config.cluster.bootstrap_servers) == 1:
        is_own = await advertised_problem(others[0], config.network.node_listener) is None
        return {config.node_id: config.network.advertised_node_listener} if is_own else {}
    if not is_new:
        return voters
    if len(voters) > 1:
        listed = [address for node_id, address in voters.items() if node_id != config.node_id]
        return {} if await _has_dynamic_quorum(listed, make_peer) else voters
    may_found = config.settings[_STANDALONE]
    return {} if may_found and others and await _has_quorum(others, make_peer) else voters


async def check_no_original(
    config: NodeConfig, former: Sequence[tuple[str, int]], make_peer: MakePeer
) -> None:
    """Raise CopiedNodeError if this node still runs at one of the `former` addresses that its files name.

    Call it before this process listens. A node that has kept its address dials nothing.
    """
    left = sorted(set(former) - {config.network.advertised_node_listener})
    peers = [make_peer(config.node_id, address, lambda: None, lambda: None) for address in left]
    undialled = {peer: peer.last_error for peer in peers}
    async with _dialling(peers, _FOUNDING_TIMEOUT):
        while any(peer.last_error is error for peer, error in undialled.items()):
            await asyncio.sleep(_DIAL_POLL)
            for peer in peers:
                if peer.connected:
                    raise CopiedNodeError(copied_from(config.node_id, *peer.address))


def _other_servers(config: NodeConfig) -> list[Address]:
    own = config.network.advertised_node_listener
    return [server for server in config.cluster.bootstrap_servers if server != own]


@contextlib.asynccontextmanager
async def _dialling(peers: Sequence[Peer], seconds: float) -> AsyncIterator[None]:
    """Keep `peers` started. The block ends quietly after `seconds`, unless a first dial makes progress.

    A peer that connects late gets another `seconds` for its reply.
    """

    async def expire(timeout: asyncio.Timeout) -> None:
        await asyncio.sleep(seconds)
        late = [peer for peer in peers if peer.last_error is undialled[peer]]
        while any(peer.last_error is undialled[peer] for peer in late):  # noqa: ASYNC110 - has no event
            await asyncio.sleep(_DIAL_POLL)
        if any(peer.connected for peer in late):
            await asyncio.sleep(seconds)
        timeout.reschedule(asyncio.get_running_loop().time())

    undialled = {peer: peer.last_error for peer in peers}
    async with contextlib.AsyncExitStack() as stack:
        for peer in peers:
            peer.start()
            stack.push_async_callback(peer.close)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None) as timeout:
                expiring = asyncio.create_task(expire(timeout))
                try:
                    yield
                finally:
                    expiring.cancel()


async def _has_quorum(servers: Sequence[Address], make_peer: MakePeer) -> bool:
    connected = asyncio.Event()
    peers = [make_peer(ANY_NODE, server, connected.set, lambda: None) for server in servers]
    async with _dialling(peers, _FOUNDING_TIMEOUT):
        while True:
            await connected.wait()
            connected.clear()
            replies = await asyncio.gather(*map(known_quorum, peers))
            if any(reply is not None and reply.voters for reply in replies):
                return True
            if None not in replies:
                break
    return False


async def _has_dynamic_quorum(servers: Sequence[Address], make_peer: MakePeer) -> bool:
    """Dial each server only once, because the voters of a new cluster do not listen yet."""
    peers = [make_peer(ANY_NODE, server, lambda: None, lambda: None) for server in servers]
    undialled = {peer: peer.last_error for peer in peers}
    async with _dialling(peers, _FOUNDING_TIMEOUT):
        while undialled:
            await asyncio.sleep(_DIAL_POLL)
            for peer in [peer for peer, error in undialled.items() if peer.last_error is not error]:
                del undialled[peer]
                if (found := await known_quorum(peer)) is not None and found.is_dynamic:
                    return True
    return False


async def report_other_quorums(
    config: NodeConfig, own: Callable[[], KnownQuorum], make_peer: MakePeer
) -> None:
    """Log the bootstrap servers that have another metadata log than this controller, if it is the only voter.

    Standalone controllers that start together each found a quorum, and no Raft message passes between them.
    """
    if config.is_member or own().voters.keys() != {config.node_id}:
        return
    peers = [make_peer(ANY_NODE, server, lambda: None, lambda: None) for server in _other_servers(config)]
    unknown = list(peers)
    async with _dialling(peers, _OTHER_QUORUMS_TIMEOUT):
        while unknown:
            await asyncio.sleep(ASK_INTERVAL)
            for peer in tuple(unknown):
                found = await known_quorum(peer)
                origin = own().origin
                if found is None or found.origin is None or origin is None:
                    continue
                unknown.remove(peer)
                if found.origin != origin:
                    Events("quorum").error(
                        "quorum.split",
                        peer=found.node_id,
                        reason=f"its metadata log has the id {found.origin:.40}, not {origin}",
                        advice="Keep one quorum. Stop the other's controllers, remove "
                        "controller.quorum.standalone there, and empty their directories.",
                    )


async def _knows_no_quorum(peer: Peer) -> bool:
    """Whether a controller is a learner that no quorum has taken yet. Such a controller lists only itself."""
    found = await known_quorum(peer)
    return found is not None and not found.voters


async def discover_voters(servers: Sequence[Address], make_peer: MakePeer) -> dict[int, Address]:
    """The voters by node id, from the first server that responds. Retries until cancelled."""
    connected = asyncio.Event()
    peers = {server: make_peer(ANY_NODE, server, connected.set, lambda: None) for server in servers}
    now = asyncio.get_running_loop().time
    warns_at = now() + _RETRY_INTERVAL  # a server that is only a broker may answer before a controller does
    async with contextlib.AsyncExitStack() as stack:
        for peer in peers.values():
            peer.start()
            stack.push_async_callback(peer.close)
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RETRY_INTERVAL):
                    await connected.wait()
            connected.clear()
            reasons = []
            for server, peer in peers.items():
                try:
                    voters = (await peer.call(QUORUM_VOTERS, None, timeout=_CALL_TIMEOUT)).value
                except PeerError as error:
                    reasons.append(str(peer.last_error or error))
                except KafkaError:
                    reasons.append(f"{server} is not a controller")
                else:
                    if len(peers) > 1 and len(voters) == 1 and await _knows_no_quorum(peer):
                        reasons.append(f"{server} knows no quorum")
                        continue
                    # A single controller may advertise a name that only its own machine resolves.
                    return {node: Address(*at) if len(voters) > 1 else server for node, *at in voters}
            if now() < warns_at:
                continue
            Events("node").warning(
                "controllers.not_found",
                reason="; ".join(reasons),
                advice="Start the controllers, or correct controller.quorum.bootstrap.servers.",
            )
