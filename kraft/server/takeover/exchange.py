"""Brings the nodes of a takeover to one plan, over the ports of the controllers.

The voter with the lowest id is the *planner*. Every other node repeats its offer to the planner, which waits
until it has the offers of all nodes. The planner then stores its plan, and starts as a node. Only a running
voter hands out a plan, and only a stored plan. So a kill of any node at any moment leaves either no plan, or
one plan that every node gets in the end.
"""

import asyncio
import contextlib
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import SystemClock
from kraft.process.events import Events
from kraft.server.config import Address, NodeConfig
from kraft.server.config.taken_over import PLAN_FILE
from kraft.server.quorum.identity import listed
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.takeover.model import TakeoverError
from kraft.server.takeover.offers import Offer
from kraft.server.takeover.planning import Plan, best_copy, check_voters, needed_nodes
from kraft.server.transport import CallResult, Link, NodeServer, Peer, PeerError, PeerOptions
from kraft.server.transport.handshake import ANY_NODE
from kraft.server.transport.link_gate import LinkGate
from kraft.server.transport.node_security import link_security
from kraft.server.transport.security import LinkSecurity
from kraft.server.transport.server.handlers import Handlers
from metadata.configs.takeover_keys import WITHOUT_NODES
from metadata.image import EMPTY_IMAGE

_ASK: Final = "takeover.ask"
"""Takes an encoded offer or None. Returns the encoded plan, or the ids of the missing nodes."""
_INTERVAL: Final = 0.25
_CALL_TIMEOUT: Final = 30.0
_FIRST_REPORT: Final = 3.0
_REPORT_INTERVAL: Final = 30.0


def serve_plan(handlers: Handlers, metadata_dir: str) -> None:
    """Let a running voter hand out its plan."""

    async def answer(_: Link, __: object) -> CallResult:
        try:
            return CallResult(await asyncio.to_thread(Path(metadata_dir, PLAN_FILE).read_bytes))
        except OSError:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "the plan is gone") from None

    handlers.handle(_ASK, answer)


def voters_of(config: NodeConfig) -> dict[int, Address]:
    """The new voters. A controller that names no voters counts as the only one. Empty if unknown."""
    if config.cluster.voters or not config.is_controller:
        return dict(config.cluster.voters)
    return {config.node_id: config.network.advertised_node_listener}


def _security_of(config: NodeConfig) -> tuple[LinkSecurity, LinkSecurity]:
    """The security of the planner's server, and of the links to it: that of the links to controllers."""
    tls = NodeTls(config)
    security = link_security(config, tls)
    if config.cluster.proofs is None:
        return security, security
    gate = LinkGate(
        config, config.cluster.proofs, tls, security, lambda: EMPTY_IMAGE, SystemClock().monotonic
    )
    _, dialled = gate.for_peer(is_own=False, is_between_brokers=False)
    return gate.for_server(), dialled


class Exchange:
    """One node's part. `without` are the nodes that nobody waits for."""

    def __init__(self, config: NodeConfig, cluster_id: str, own: Offer, without: Collection[int]) -> None:
        self._config = config
        self._cluster_id = cluster_id
        self._without = without
        self._voters = voters_of(config)
        self._planner = min(self._voters.keys() - without, default=ANY_NODE)
        self._encoded = None if own.node_id in without else msgspec.msgpack.encode(own)
        self._offers = {own.node_id: own}
        self._senders: dict[int, tuple[Link, bytes]] = {}
        self._missing: Collection[int] = ()
        self._problems: dict[Peer, str] = {}
        self._plan: Plan | None = None

    async def run(self) -> Plan | Mapping[int, Offer]:
        """The plan of a running voter. The planner gets all offers instead. Raises TakeoverError."""
        config = self._config
        is_planner = self._planner == config.node_id
        if is_planner and self._has_all_offers():
            return self._offers
        served, dialled = _security_of(config)
        identity = config.node_id, self._cluster_id, config.cluster.secret.reveal()
        others = [voter for voter in self._voters.items() if voter[0] != config.node_id]
        if not self._voters:
            others = [(ANY_NODE, address) for address in config.cluster.bootstrap_servers]
        async with contextlib.AsyncExitStack() as stack:
            if is_planner:
                server = NodeServer(*identity, security=served)
                stack.push_async_callback(server.close)
                await self._listen(server)
            peers = [Peer(*identity, *other).configure(PeerOptions(security=dialled)) for other in others]
            for peer in peers:
                peer.start()
                stack.push_async_callback(peer.close)
            now = asyncio.get_running_loop().time
            report_at = now() + _FIRST_REPORT
            while True:
                await asyncio.gather(*map(self._ask, peers))
                if self._plan is not None:
                    return self._plan
                if is_planner and self._has_all_offers():
                    return dict(self._offers)
                if now() >= report_at:
                    report_at = now() + _REPORT_INTERVAL
                    self._report()
                await asyncio.sleep(_INTERVAL)

    async def _listen(self, server: NodeServer) -> None:
        server.handlers.handle(_ASK, self._take_offer)
        server.end_controller_handlers()
        address = self._config.network.node_listener
        try:
            await server.start(*address)
        except OSError as error:
            raise TakeoverError(
                f"cannot listen on {address}: {error.strerror}. Stop Kafka, or choose another port."
            ) from None

    def _take_offer(self, link: Link, encoded: object) -> CallResult:
        node_id = link.peer_id
        is_wanted = node_id != self._config.node_id and node_id not in self._without
        if is_wanted and isinstance(encoded, bytes) and self._senders.get(node_id) != (link, encoded):
            self._offers[node_id] = msgspec.msgpack.decode(encoded, type=Offer)
            self._senders[node_id] = link, encoded
        return CallResult(sorted(self._missing))

    def _has_all_offers(self) -> bool:
        """An offer counts while its node keeps Kafka locked out, and so only while its link is open."""
        for node_id, (link, _) in tuple(self._senders.items()):
            if link.closed:
                del self._senders[node_id], self._offers[node_id]
        copy = best_copy(self._offers)
        if copy is not None:
            check_voters(copy, self._voters, self._without)
        self._missing = needed_nodes(copy, self._voters) - {*self._offers, *self._without}
        return not self._missing

    async def _ask(self, peer: Peer) -> None:
        offer = self._encoded if peer.peer_id == self._planner else None
        try:
            reply = (await peer.call(_ASK, offer, timeout=_CALL_TIMEOUT)).value
        except PeerError as error:
            self._problems[peer] = str(peer.last_error or error)
        except KafkaError as error:
            if error.code is ErrorCode.UNSUPPORTED_VERSION:
                raise TakeoverError(
                    f"the controller at {Address(*peer.address)} already runs, and has no plan of a "
                    "takeover: it has started empty, or has released Kafka's files. If its cluster has the "
                    "records, start this node with empty directories. Otherwise stop that controller."
                ) from None
            self._problems[peer] = error.message
        else:
            self._problems.pop(peer, None)
            if isinstance(reply, bytes):
                self._plan = msgspec.msgpack.decode(reply, type=Plan)
            else:
                self._missing = reply

    def _report(self) -> None:
        silent = {peer: reason for peer, reason in self._problems.items() if peer.peer_id == self._planner}
        nodes = listed([self._planner] if silent and self._planner != ANY_NODE else self._missing)
        Events("takeover").warning(
            "takeover.waiting",
            nodes=nodes or "the controllers",
            reason="; ".join(silent.values()) or "they have not reported their logs",
            advice="Stop Kafka there, and start them with the takeover and the same voters. "
            f"If a node is gone for good, name it in {WITHOUT_NODES} on all nodes.",
        )
