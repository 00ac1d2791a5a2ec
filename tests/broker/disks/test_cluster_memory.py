"""A broker remembers its logs' cluster and does not touch them under another cluster's controllers."""

import random
from uuid import UUID

from msgspec.structs import replace

from kraft.process.clock import SystemClock
from kraft.server.broker.disks.cluster_memory import CLUSTER_PROPERTIES, METADATA_CHECKPOINT
from kraft.server.broker.disks.log_directories import LogDirectories
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from metadata.image import MetadataImage
from metadata.levels import CLUSTER_VERSION, NEWEST_LEVEL
from metadata.records import MetadataIdRecord, ProducerIdsRecord
from metadata.replay import replay

OURS = UUID(int=1)
THEIRS = UUID(int=2)


def image(metadata_id: UUID, next_producer_id: int = 0) -> MetadataImage:
    records = (MetadataIdRecord(metadata_id), ProducerIdsRecord(1, 1, next_producer_id))
    return replay(MetadataImage(), records, 0)


def start(storage: MemoryStorage, *paths: str) -> LogDirectories:
    return LogDirectories(storage, paths or ("a", "b"), SystemClock())


def new_storage() -> MemoryStorage:
    storage = MemoryStorage(random.Random(1))
    for path in ("a", "b"):
        storage.make_directory(path)
    return storage


def test_a_new_broker_joins_any_cluster_and_stays_with_it():
    storage = new_storage()
    memory = start(storage).memory
    assert memory.metadata_id is None
    assert memory.accepts(image(OURS))
    memory.record(image(OURS, 1000))
    memory = start(storage).memory
    assert (memory.metadata_id, memory.next_producer_id) == (OURS, 1000)
    assert memory.accepts(image(OURS))
    assert not memory.accepts(image(THEIRS))


def test_one_of_two_disks_is_enough_to_remember():
    storage = new_storage()
    start(storage).memory.record(image(OURS, 1000))
    storage.remove(f"a/{CLUSTER_PROPERTIES}")
    storage.write_text_atomically(f"a/{METADATA_CHECKPOINT}", "")  # a power loss
    memory = start(storage).memory
    assert (memory.metadata_id, memory.next_producer_id) == (OURS, 1000)


def test_missing_files_are_repaired_from_their_copies():
    storage = new_storage()
    current = replace(image(OURS, 1000), features={CLUSTER_VERSION: NEWEST_LEVEL})
    start(storage).memory.record(current)
    for directory in "ab":
        storage.remove(f"{directory}/{CLUSTER_PROPERTIES}")
    memory = start(storage).memory
    assert memory.metadata_id == OURS
    memory.record(current)
    assert storage.exists(f"a/{CLUSTER_PROPERTIES}")


def test_producer_ids_never_go_back():
    storage = new_storage()
    memory = start(storage).memory
    memory.record(image(OURS, 5000))
    memory.record(image(OURS, 2000))
    assert start(storage).memory.next_producer_id == 5000


def test_new_bounds_need_no_new_file():
    storage = new_storage()
    memory = start(storage).memory
    name = f"a/{METADATA_CHECKPOINT}"
    storage.write_text_atomically(name, "damaged, and longer than the numbers will ever be\n" * 2)
    memory.record(image(OURS, 9))
    inode = storage.stamp(name)[0]
    memory.record(image(OURS, 2**63 - 1))
    assert (storage.stamp(name)[0], start(storage, "a").memory.next_producer_id) == (inode, 2**63 - 1)


def test_logs_of_the_first_release_belong_to_metadata_without_an_id():
    storage = new_storage()
    place = start(storage)
    place.open("orders", UUID(int=7), 0, LogConfig())
    memory = start(storage).memory
    assert memory.accepts(MetadataImage())
    assert not memory.accepts(image(OURS))


def test_a_broker_that_is_refused_leaves_the_mark_of_a_clean_stop():
    storage = new_storage()
    start(storage).close([], 7)
    for _ in range(2):
        assert start(storage).clean_epoch == 7
    start(storage).open("orders", UUID(int=7), 0, LogConfig())
    assert start(storage).clean_epoch == -1


def test_the_end_of_the_leader_epochs_survives_a_restart():
    storage = new_storage()
    start(storage).memory.record(image(OURS))
    assert start(storage).memory.leader_epochs_end == image(OURS).leader_epochs_end > 0


def test_a_disk_that_was_added_later_remembers_without_the_first_disk():
    storage = new_storage()
    start(storage, "a").memory.record(image(OURS))
    start(storage, "a", "b").memory.record(image(OURS))
    assert start(storage, "b").memory.metadata_id == OURS
