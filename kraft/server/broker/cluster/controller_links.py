"""Keeps a broker's links on the voters while the voters change.

The active controller's list replaces the links. Another controller may be behind, so its list only adds
links. The last list is stored, because the controllers of the configuration may be gone at the next start.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

import msgspec

from kraft.process.events import Events
from kraft.server.transport.client.client import MakePeer, Peer
from logstore.disk.storage import Storage, StorageError

Addresses = Mapping[int, tuple[str, int]]

KNOWN_VOTERS: Final = "known-voters.json"
MAX_LINKS: Final = 64
SEARCH_AFTER: Final = 3.0
"""Seconds without a reply of the active controller, after which the configured addresses are asked again."""


class VoterFile:
    """The voters that a broker knew last. The file is only a hint, so its failures do not stop the node."""

    def __init__(self, storage: Storage, directory: str) -> None:
        self._storage = storage
        self._path = f"{directory}/{KNOWN_VOTERS}"

    def read(self) -> Addresses:
        """The stored voters; empty if the file is missing or damaged."""
        try:
            text = self._storage.read_text(self._path)
            return {} if text is None else msgspec.json.decode(text, type=dict[int, tuple[str, int]])
        except (StorageError, msgspec.DecodeError) as error:
            Events("broker").warning("controllers.file_failed", path=self._path, reason=str(error))
            return {}

    async def write(self, voters: Addresses) -> None:
        """Store the voters."""
        text = msgspec.json.encode(voters).decode() + "\n"
        try:
            await asyncio.to_thread(self._storage.write_text_atomically, self._path, text)
        except StorageError as error:
            Events("broker").warning("controllers.file_failed", path=self._path, reason=error.reason)


class Controllers(msgspec.Struct, frozen=True):
    """How a broker finds the controllers."""

    addresses: Addresses
    file: VoterFile | None = None
    search: Callable[[], Awaitable[Addresses]] | None = None
    """Asks the configured addresses for the voters, until cancelled."""


class ControllerLinks:
    """The links of the broker `node_id`. The link to a controller on the same node always stays."""

    def __init__(
        self, node_id: int, controllers: Controllers, make_peer: MakePeer, on_connected: Callable[[], None]
    ) -> None:
        self._node_id = node_id
        self._make_peer = make_peer
        self._on_connected = on_connected
        self.peers = {
            peer_id: self._link_to(peer_id, address) for peer_id, address in controllers.addresses.items()
        }
        """Changes in place."""
        self._file = controllers.file
        self._search = controllers.search
        self._voters: Addresses = {}
        """The active controller's last list."""
        self._retired: list[Peer] = []
        self._changed = asyncio.Event()
        self._events = Events("broker")

    def _link_to(self, peer_id: int, address: tuple[str, int]) -> Peer:
        return self._make_peer(peer_id, address, self._on_connected, lambda: None)

    def start(self) -> None:
        """Connect to the first controllers."""
        for peer in self.peers.values():
            peer.start()

    def follow(self, voters: Addresses, is_active: bool) -> None:
        """Take a controller's list of the voters. `is_active` says whether that controller is active."""
        if is_active:
            for peer_id in sorted(self.peers.keys() - voters.keys() - {self._node_id}):
                self._retired.append(self.peers.pop(peer_id))
        for peer_id, address in voters.items():
            peer = self.peers.get(peer_id)
            if peer is None and len(self.peers) < MAX_LINKS:
                peer = self._link_to(peer_id, address)
                self.peers[peer_id] = peer
                peer.start()
            elif peer is not None and peer_id != self._node_id:
                # A working address stays: the broker may reach a controller under another name.
                has_moved = is_active and self._voters.get(peer_id, address) != address
                if has_moved or not peer.connected:
                    peer.address = address
        if is_active and (self._retired or voters != self._voters):
            self._voters = voters
            self._changed.set()

    async def run(self, silence: Callable[[], float]) -> None:
        """Store changes, and search for lost controllers. `silence` returns the seconds without a reply."""
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(None if self._search is None else SEARCH_AFTER):
                    await self._changed.wait()
            if self._changed.is_set():
                self._changed.clear()
                await self._close_retired()
                await self._store()
            elif self._search is not None and silence() >= SEARCH_AFTER:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(SEARCH_AFTER):
                        self.follow(await self._search(), False)

    async def _store(self) -> None:
        known = {peer_id: peer.address for peer_id, peer in sorted(self.peers.items())}
        if self._file is not None and known != self._file.read():
            await self._file.write(known)
            self._events.info("controllers.changed", voters=",".join(map(str, known)))

    async def _close_retired(self) -> None:
        while self._retired:
            await self._retired[0].close()
            del self._retired[0]

    async def close(self) -> None:
        """Close all links. Call it after `run` has been cancelled."""
        self._retired += self.peers.values()
        await self._close_retired()
