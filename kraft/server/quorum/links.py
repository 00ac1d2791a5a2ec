"""The quorum's interface to the network.

Messages are dicts of plain CBOR values (dict, list, int, str, bytes, bool, None). A link delivers them in
order and at most once. In-flight messages are lost when the link closes. Callbacks run on the driver's event
loop, possibly while the driver is inside `send`.
"""

from typing import Any, Protocol

RaftMessage = dict[str, Any]


class LinkListener(Protocol):
    """Takes the events of the links. See `QuorumDriver`."""

    def link_opened(self, peer: int) -> None: ...

    def link_closed(self, peer: int) -> None: ...

    def receive(self, peer: int, message: RaftMessage) -> None: ...

    def refuses(self, peer: int) -> bool: ...


class QuorumLinks(Protocol):
    """Connections to the nodes in `QuorumDriver.addresses`. The implementation opens and reopens them."""

    def send(self, peer_id: int, message: RaftMessage) -> bool:
        """Queue a message; False when `peer_id` is not connected or its queue is full. Never blocks."""

    def connected(self) -> set[int]:
        """The peers that are connected now."""

    def disconnect(self, peer_id: int) -> None:
        """Close the link to a peer that violated the protocol. The link may reopen later."""
