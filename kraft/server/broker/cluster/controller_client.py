"""Sends a broker's commands to the active controller, and retries across controller failovers."""

import asyncio
import contextlib
import itertools
from collections.abc import Callable, Mapping
from typing import Any

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.backoff import Backoff
from kraft.server.stepping.turns import Turns
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import PeerError, PeerTimeout, PeerUnavailable
from kraft.server.transport.limits import DEFAULT_LIMITS
from metadata.calls import (
    COMMAND_NUMBER,
    COMMAND_PREFIX,
    DESCRIBE_QUORUM,
    KNOWN_QUORUM,
    LONG_COMMAND_PREFIX,
    PRIVATE_PREFIX,
    QuorumDescription,
    leader_named_by,
)
from metadata.controller.commands.acl_commands import DeleteAcls
from metadata.controller.commands.all_commands import (
    COMMANDS,
    AlterPartition,
    BrokerHeartbeat,
    Command,
    CommandSpec,
    ElectLeaders,
    RegisterBroker,
    Reply,
)
from metadata.controller.decision import check_items, check_nested_items
from metadata.pieces import from_pieces, is_long, to_pieces
from metadata.serde import from_wire, to_wire

RETRY_BACKOFF = 0.02
LONGEST_BACKOFF = 0.25
"""Seconds between two rounds through the controllers while none of them is active.

The time doubles, so that the brokers of a large cluster do not slow an election down. `retry_now` ends it.
"""
MAX_FORWARDED = DEFAULT_LIMITS.calls_per_link // 4
"""Calls in flight for clients. The controller closes a link with too many calls, and may fence its broker."""
_WITNESS_TIMEOUT = 0.5


class ControllerClient:
    """Calls the active controller. `peers` are the known controllers, which may change.

    `broker_epoch` is this broker's current epoch, which many commands carry; -1 before the registration.
    A process has one client, whose numbers tell the process's commands apart.
    """

    def __init__(
        self,
        peers: Mapping[int, Peer],
        monotonic: Callable[[], float],
        turns: Turns | None = None,
        on_active: Callable[[int], None] = lambda _: None,
    ) -> None:
        self.peers = peers
        self.broker_epoch = -1
        self.replied_at = monotonic()
        self.leader_id: int | None = None
        self._silent: int | None = None
        """The controller whose call timed out last, which may be paused with its link open."""
        self._monotonic = monotonic
        self._turns = Turns(monotonic) if turns is None else turns
        self._permits = asyncio.Semaphore(MAX_FORWARDED)
        self._numbers = itertools.count()
        self._news = asyncio.Event()
        self._on_active = on_active
        """Called with the active controller's id after each of its replies."""
        self.on_leader: list[Callable[[], None]] = []
        """Called after each hint about the active controller."""

    async def call(self, command: Command, timeout: float) -> Reply:
        """Send a command to the active controller, retrying for up to `timeout` seconds.

        A command is resent after a lost reply, and gets its first result; see `metadata.controller.repeats`.
        Commands that carry an epoch or an incarnation for that purpose need no number. Raises the
        controller's KafkaError, or REQUEST_TIMED_OUT if no controller was active in time.
        """
        spec = COMMANDS[type(command).__name__]
        if not isinstance(command, BrokerHeartbeat):
            check_items(command)  # encoding an oversized command would hold the loops of both nodes
        urgent = isinstance(command, BrokerHeartbeat | AlterPartition)
        number = (
            {} if urgent or isinstance(command, RegisterBroker) else {COMMAND_NUMBER: next(self._numbers)}
        )
        if not urgent and _needs_pieces(command):
            return await self._call_in_pieces(spec, command, number, timeout)
        call = self._call_active if urgent else self._call_limited
        value = await call(COMMAND_PREFIX + spec.name, to_wire(command) | number, timeout)
        return from_wire(spec.reply, value)

    async def _call_in_pieces(
        self, spec: CommandSpec, command: Command, number: Mapping[str, int], timeout: float
    ) -> Reply:
        await self._turns.finish(check_nested_items(command))
        pieces = await self._turns.finish(to_pieces(command))
        value = await self._call_limited(LONG_COMMAND_PREFIX + spec.name, {**pieces, **number}, timeout)
        return await self._turns.finish(from_pieces(spec.reply, value))

    async def describe_quorum(self, timeout: float) -> QuorumDescription:
        """The quorum's state; raises as `call` does."""
        return from_wire(QuorumDescription, await self._call_limited(DESCRIBE_QUORUM, None, timeout))

    async def forward_private(self, name: str, argument: bytes, timeout: float) -> bytes:
        """Pass a private call on to the active controller; raises as `call` does."""
        return from_wire(bytes, await self._call_limited(PRIVATE_PREFIX + name, argument, timeout))

    async def call_method(self, method: str, value: object, timeout: float) -> object:
        """Call any method of the active controller; raises as `call` does."""
        return await self._call_limited(method, value, timeout)

    async def _call_limited(self, method: str, value: object, timeout: float) -> object:
        """As `_call_active`, once fewer than MAX_FORWARDED calls are in flight."""
        deadline = self._monotonic() + timeout
        try:
            async with asyncio.timeout(timeout):
                await self._permits.acquire()
        except TimeoutError:
            raise KafkaError(
                ErrorCode.REQUEST_TIMED_OUT, "too many requests are waiting for the controller"
            ) from None
        try:
            return await self._call_active(method, value, deadline - self._monotonic())
        finally:
            self._permits.release()

    async def _call_active(self, method: str, value: Any, timeout: float) -> Any:
        deadline = self._monotonic() + timeout
        backoff = Backoff(RETRY_BACKOFF, LONGEST_BACKOFF)
        while True:
            news = self._news
            for peer in self._candidates():
                left = deadline - self._monotonic()
                if left <= 0:
                    break
                try:
                    reply = await peer.call(method, value, timeout=left)
                except PeerTimeout:
                    self._silent = peer.peer_id
                    continue
                except PeerError:
                    continue
                except KafkaError as error:
                    if _ends_broker(method, error) and await self._is_disowned(peer):
                        peer.distrust("the other controllers do not follow this controller")
                        self._silent = peer.peer_id
                        continue
                    self._replied(peer)
                    if error.code is not ErrorCode.NOT_CONTROLLER:
                        raise
                    self.note_leader(leader_named_by(error))
                    continue
                self._replied(peer)
                self.leader_id = peer.peer_id
                self.replied_at = self._monotonic()
                self._on_active(peer.peer_id)
                return reply.value
            if self._monotonic() + RETRY_BACKOFF >= deadline:
                states = "; ".join(self._describe(peer) for _, peer in sorted(self.peers.items()))
                raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, f"no active controller responded: {states}")
            longest = deadline - self._monotonic() - RETRY_BACKOFF / 2
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(backoff.next(), longest)):
                    await news.wait()

    async def _is_disowned(self, refuser: Peer) -> bool:
        """Whether other controllers reply, and none of them follows `refuser`.

        A controller from an earlier image of its machine may have elected itself, or the link may lead to
        another cluster.
        """
        others = [peer for peer in self.peers.values() if peer is not refuser and peer.connected]
        asked = (peer.call(KNOWN_QUORUM, None, timeout=_WITNESS_TIMEOUT) for peer in others)
        replies = await asyncio.gather(*asked, return_exceptions=True)
        leaders = [reply.value.get("leader_id") for reply in replies if not isinstance(reply, BaseException)]
        return bool(leaders) and refuser.peer_id not in leaders

    def _describe(self, peer: Peer) -> str:
        """The reason why a controller did not serve a call."""
        if peer.connected:
            state = "does not respond" if peer.peer_id == self._silent else "is up"
        elif isinstance(peer.last_error, PeerUnavailable):
            state = "is unreachable"
        else:
            state = f"failed the handshake: {peer.last_error}"
        host, port = peer.address
        place = "on the same node" if peer.is_own_node else f"at {host}:{port}"  # the own link uses loopback
        return f"controller {peer.peer_id} {place} {state}"

    def _replied(self, peer: Peer) -> None:
        if self._silent == peer.peer_id:
            self._silent = None

    def silence(self) -> float:
        """Seconds since the last reply of an active controller."""
        return self._monotonic() - self.replied_at

    def retry_now(self) -> None:
        """End the backoff of the waiting calls, because a link is up or a controller was elected."""
        news = self._news
        self._news = asyncio.Event()
        news.set()

    def note_leader(self, leader_id: int | None) -> None:
        """Record a hint about the active controller."""
        if leader_id in self.peers:
            self.leader_id = leader_id
            for observer in self.on_leader:
                observer()

    def _candidates(self) -> list[Peer]:
        """The reachable controllers: the presumed leader first, the silent controller last.

        The other controllers know whether a silent leader has been replaced.
        """
        connected = [peer for peer in self.peers.values() if peer.connected]
        return sorted(
            connected, key=lambda peer: (peer.peer_id == self._silent, peer.peer_id != self.leader_id)
        )


def _ends_broker(method: str, error: KafkaError) -> bool:
    """Whether the broker exits on this refusal."""
    is_heartbeat = method == COMMAND_PREFIX + BrokerHeartbeat.__name__
    return is_heartbeat and error.code in (ErrorCode.STALE_BROKER_EPOCH, ErrorCode.BROKER_ID_NOT_REGISTERED)


def _needs_pieces(command: Command) -> bool:
    """Whether the command is long, or its reply may list all partitions or many ACLs."""
    elects_all = isinstance(command, ElectLeaders) and command.partitions is None
    return elects_all or isinstance(command, DeleteAcls) or is_long(command)
