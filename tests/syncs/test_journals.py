"""A controller's journal after a power loss that takes everything unsynced."""

import contextlib
import itertools
from uuid import UUID

import pytest

from chaos.simulation.disk import PowerLossError, PowerLossStorage
from kraft.server.quorum.storage.journal import Append, QuorumIdentity, Seat, Truncate, Vote
from kraft.server.quorum.storage.repair import QuorumContents, replace_files
from kraft.server.quorum.storage.snapshots import Snapshot
from kraft.server.quorum.storage.state_file import decode_state
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, MEMBER_FILE, STATE_FILE
from kraft.server.quorum.storage.synced_mark import read_mark
from tests.power_losses import either_order, lose_power, unlucky_disk
from tests.quorum.test_quorum_store import DIRECTORY, filled, open_store

IDENTITY = QuorumIdentity((), "origin", Seat(UUID(int=1)))
JOURNAL = f"{DIRECTORY}/{LOG_DIRECTORY}"


@pytest.fixture
def storage() -> PowerLossStorage:
    return unlucky_disk(DIRECTORY)


@either_order
def test_entries_vote_and_snapshot(storage, keeps_names):
    store, journal = filled(storage)
    store.publish(snapshot := Snapshot((journal.entry(1), journal.entry(2)), 17, b"state"))
    lose_power(storage, keeps_names=keeps_names)
    store = open_store(storage)
    assert (store.entries, store.vote, store.snapshot) == (journal[:], Vote(2, 3), snapshot)


@either_order
def test_the_mark_of_a_member(storage, keeps_names):
    open_store(storage).apply([IDENTITY])
    lose_power(storage, keeps_names=keeps_names)
    assert storage.read_text(f"{DIRECTORY}/{MEMBER_FILE}")


@pytest.mark.parametrize("level_allows_mark", [False, True])
def test_a_member_has_marked_its_entries_wherever_it_is_killed(storage, level_allows_mark):
    """Otherwise the next start would take rot for a torn write, and keep the node's identity."""
    for operations in itertools.count():
        storage.replace()
        storage.make_directory(DIRECTORY)
        store, journal = filled(storage)
        store.keeps_mark = level_allows_mark  # the store would write the mark at its next sync
        storage.lose_power_after(operations)
        has_finished = False
        with contextlib.suppress(PowerLossError):
            store.apply([IDENTITY])
            has_finished = True
        storage.kill()
        if decode_state(storage.read_text(f"{JOURNAL}/{STATE_FILE}"), STATE_FILE)[1] == IDENTITY:
            assert read_mark(storage, JOURNAL).last_index == journal.last_index, operations
        if has_finished:
            return


def test_the_entries_that_a_start_finds_after_a_kill(storage):
    """The node acknowledges these entries, although the killed process had not synced them."""
    for operations in itertools.count():
        storage.replace()
        storage.make_directory(DIRECTORY)
        store, _ = filled(storage)
        storage.lose_power_after(operations)
        with contextlib.suppress(PowerLossError):
            store.apply([Append([(b"\x00entry 4", 4, 2)])])
            return
        storage.kill()
        found = open_store(storage).entries
        lose_power(storage)
        assert open_store(storage).entries == found


def test_the_mark_never_names_a_truncated_entry(storage):
    store, _ = filled(storage)
    store.apply([IDENTITY])
    storage.sync_volume(DIRECTORY)
    store.apply([Truncate(2)])
    lose_power(storage)
    assert read_mark(storage, JOURNAL).last_index == 1


def test_a_replaced_journal(storage):
    _, journal = filled(storage)
    replace_files(storage, DIRECTORY, QuorumContents(Vote(9, None), IDENTITY, None, journal[:1]))
    lose_power(storage)
    store = open_store(storage)
    assert (store.entries, store.vote) == (journal[:1], Vote(9, None))
