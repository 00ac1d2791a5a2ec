"""What a simulated power loss leaves of the names on a disk."""

from collections.abc import Callable

from chaos.simulation.disk import PowerLossStorage
from logstore.disk.files import write_whole
from tests.power_losses import disk_with


def outcomes(change: Callable[[PowerLossStorage], object]) -> set[str]:
    """The sets of paths below `data` that a power loss can leave. At first there is only `a/old`."""
    found = set()
    for seed in range(200):
        storage = disk_with("data/a", seed)
        storage.make_directory("data/b")
        write_whole(storage, "data/a/old", b"old", durable=True)
        storage.settle_names()
        change(storage)
        storage.crash()
        assert storage.used == sum(map(len, storage.contents().values()))
        found.add(" ".join(path.removeprefix("data/") for path in storage.contents()))
    return found


def create(storage: PowerLossStorage, *paths: str) -> None:
    for path in paths:
        write_whole(storage, f"data/{path}", b"new", durable=True)


def test_a_directory_keeps_a_prefix_of_its_changes() -> None:
    found = outcomes(lambda storage: (create(storage, "a/1", "a/2"), storage.remove("data/a/old")))
    assert found == {"a/old", "a/1 a/old", "a/1 a/2 a/old", "a/1 a/2"}


def test_a_sync_covers_only_its_own_directory() -> None:
    found = outcomes(lambda storage: (create(storage, "a/1", "b/2"), storage.sync_directory("data/b")))
    assert found == {"a/old b/2", "a/1 a/old b/2"}


def test_a_synced_directory_is_lost_with_its_name() -> None:
    def change(storage: PowerLossStorage) -> None:
        storage.make_directory("data/c")
        storage.write_text_atomically("data/c/text", "text")

    assert outcomes(change) == {"a/old", "a/old c/text"}


def test_a_renamed_directory_keeps_its_unsynced_changes() -> None:
    found = outcomes(lambda storage: (create(storage, "a/1"), storage.rename("data/a", "data/c")))
    assert found == {"a/old", "a/1 a/old", "c/old", "c/1 c/old"}


def test_a_rename_between_directories_is_atomic_and_follows_the_changes_of_both() -> None:
    found = outcomes(lambda storage: (create(storage, "b/1"), storage.rename("data/a/old", "data/b/old")))
    assert found == {"a/old", "a/old b/1", "b/1 b/old"}


def test_a_kill_and_a_sync_of_the_volume_keep_all_names() -> None:
    def change(storage: PowerLossStorage) -> None:
        create(storage, "a/1", "b/2")
        storage.kill()
        storage.sync_volume("data")

    assert outcomes(change) == {"a/1 a/old b/2"}
