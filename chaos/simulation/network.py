"""An in-memory network whose links delay, stall, break and recover.

As in the real transport, each node dials every other node and sends on the link that it dialled. A link
preserves order, and loses in-flight messages when it closes. A disconnected link buffers messages until it is
healed. After `dead_after` a disconnected link closes, as with a keep-alive. Only the sender is notified of a
link's state.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Protocol

from chaos.simulation.virtual_time import Randomness, Scheduler


@dataclass(slots=True)
class NetworkConditions:
    """Delays in seconds, drawn uniformly from (low, high)."""

    latency: tuple[float, float] = (0.0002, 0.003)
    reconnect: tuple[float, float] = (0.01, 0.2)
    notice: tuple[float, float] = (0.0, 0.005)
    """Delay until the sender notices a closed link."""
    dead_after: float = 3.0


class NetworkNode(Protocol):
    """A node on the network."""

    def connected(self, peer: int) -> None: ...
    def disconnected(self, peer: int) -> None: ...
    def received(self, peer: int, payload: Any) -> None: ...


NodePair = tuple[int, int]
"""Sender, receiver."""


@dataclass(slots=True)
class _Link:
    """One link, from its opening to its end."""

    usable: bool = False
    """Whether the sender knows that the link is open."""
    closed: bool = False
    last_arrival: float = 0.0
    """Arrival time of the newest message; later messages cannot arrive earlier."""
    held: list[Any] = field(default_factory=list)
    """Messages buffered until the disconnect is healed."""


class SimulatedNetwork:
    """A full mesh of the joined nodes, except for disconnected links."""

    def __init__(self, scheduler: Scheduler, rng: Randomness, conditions: NetworkConditions) -> None:
        self._scheduler = scheduler
        self._rng = rng
        self.conditions = conditions
        self._endpoints: dict[int, NetworkNode] = {}
        self._links: dict[NodePair, _Link] = {}
        self._disconnected: set[NodePair] = set()
        self.on_send: Callable[[int, int, Any], None] = lambda *_: None

    def join(self, node: int, endpoint: NetworkNode) -> None:
        """Bring a node up; links to and from it open after a moment."""
        self._endpoints[node] = endpoint
        for peer in sorted(self._endpoints):
            if peer != node:
                self._dial_later((node, peer))
                self._dial_later((peer, node))

    def leave(self, node: int) -> None:
        """Remove a dead node. Its links close without notifying it."""
        del self._endpoints[node]
        for direction in sorted(self._links):
            if node in direction:
                self._close(direction)

    def send(self, sender: int, receiver: int, payload: Any) -> bool:
        """Send a message. Returns False if the sender knows of no open link."""
        link = self._links.get((sender, receiver))
        if link is None or not link.usable:
            return False
        self.on_send(sender, receiver, payload)
        if (sender, receiver) in self._disconnected:
            link.held.append(payload)
        else:
            self._dispatch(link, (sender, receiver), payload)
        return True

    def connected(self, node: int) -> set[int]:
        """The peers that `node` can send to, as far as it knows."""
        return {to for (sender, to), link in self._links.items() if sender == node and link.usable}

    def disconnect(self, sender: int, receiver: int) -> None:
        """Block traffic from `sender` to `receiver`."""
        direction = (sender, receiver)
        self._disconnected.add(direction)
        link = self._links.get(direction)
        if link is not None:
            when = self._scheduler.time() + self.conditions.dead_after
            self._scheduler.call_at(when, self._give_up, direction, link)

    def heal(self, sender: int, receiver: int) -> None:
        """Heal the disconnect and deliver the buffered messages."""
        direction = (sender, receiver)
        self._disconnected.discard(direction)
        link = self._links.get(direction)
        if link is not None:
            held = link.held
            link.held = []
            for payload in held:
                self._dispatch(link, direction, payload)

    def heal_all(self) -> None:
        """Heal every disconnect."""
        for direction in sorted(self._disconnected):
            self.heal(*direction)

    def reset(self, sender: int, receiver: int) -> None:
        """Close a link, which reopens after a moment."""
        self._close((sender, receiver))

    # Internals.

    def _later(self, delay: tuple[float, float], callback: Callable[..., object], *args: Any) -> None:
        self._scheduler.call_at(self._scheduler.time() + self._rng.uniform(*delay), callback, *args)

    def _dial_later(self, direction: NodePair) -> None:
        self._later(self.conditions.reconnect, self._dial, direction)

    def _dial(self, direction: NodePair) -> None:
        sender, receiver = direction
        if direction in self._links or sender not in self._endpoints or receiver not in self._endpoints:
            return
        if direction in self._disconnected or (receiver, sender) in self._disconnected:
            self._dial_later(direction)  # a handshake needs both directions
            return
        link = _Link()
        self._links[direction] = link
        self._later(self.conditions.latency, self._opened, direction, link)

    def _opened(self, direction: NodePair, link: _Link) -> None:
        if not link.closed:
            link.usable = True
            self._endpoints[direction[0]].connected(direction[1])

    def _close(self, direction: NodePair) -> None:
        link = self._links.pop(direction, None)
        if link is None:
            return
        link.closed = True
        sender, receiver = direction
        if link.usable and sender in self._endpoints:
            self._later(self.conditions.notice, self._closed, self._endpoints[sender], sender, receiver)
        self._dial_later(direction)

    def _closed(self, endpoint: NetworkNode, sender: int, receiver: int) -> None:
        if self._endpoints.get(sender) is endpoint:
            endpoint.disconnected(receiver)

    def _give_up(self, direction: NodePair, link: _Link) -> None:
        if direction in self._disconnected and self._links.get(direction) is link:
            self._close(direction)

    def _dispatch(self, link: _Link, direction: NodePair, payload: Any) -> None:
        arrival = self._scheduler.time() + self._rng.uniform(*self.conditions.latency)
        link.last_arrival = max(arrival, link.last_arrival)
        self._scheduler.call_at(link.last_arrival, self._arrive, link, direction, payload)

    def _arrive(self, link: _Link, direction: NodePair, payload: Any) -> None:
        if link.closed:
            return
        if direction in self._disconnected:
            link.held.append(payload)
            return
        sender, receiver = direction
        self._endpoints[receiver].received(sender, payload)
