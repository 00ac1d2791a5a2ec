"""Writes the directory of controller 1, whose quorum of three has stopped."""

from pathlib import Path
from tempfile import mkdtemp
from uuid import UUID

from kraft.launch.children import reserve_port
from kraft.server.data_directories import id_text
from kraft.server.quorum.commands import NO_OP, encode_batch, encode_voters_entry
from kraft.server.quorum.storage.journal import Append, QuorumIdentity, Seat, Vote
from kraft.server.quorum.storage.stored import QuorumStore
from kraft.server.quorum.voter_set import Voter, VoterSet
from logstore.checkpoints import MetaProperties, write_meta_properties
from logstore.disk.storage import LocalStorage


def write_survivor(directory: Path, ports: list[int]) -> None:
    """The voters 1 to 3 have these ports of loopback. The log has two records."""
    voters = [Voter(node_id, UUID(int=node_id), "127.0.0.1", port) for node_id, port in enumerate(ports, 1)]
    own = voters[0].directory_id
    storage = LocalStorage()
    store = QuorumStore.open(storage, str(directory), max_entry_bytes=4096, now_ms=0)
    write_meta_properties(storage, str(directory), MetaProperties(1, id_text(own.bytes), id_text(own.bytes)))
    commands = (NO_OP, encode_batch(3, 0, [b"a", b"b"]), encode_voters_entry(VoterSet.dynamic(voters)))
    entries = [(NO_OP, 1, 0), *((command, index, 3) for index, command in enumerate(commands, 2))]
    store.apply([Vote(3, 2), QuorumIdentity((), "origin", Seat(own)), Append(entries)])
    store.close()


def survivor_flags(parent: Path) -> list[str]:
    """The flags of `recover` for a new such directory."""
    directory = Path(mkdtemp(dir=parent))
    write_survivor(directory, [reserve_port() for _ in range(3)])
    return [f"--log-dirs={directory}"]
