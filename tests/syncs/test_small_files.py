"""The small files that a node writes durably survive a power loss that takes everything unsynced."""

from types import SimpleNamespace
from uuid import UUID

import pytest

from chaos.simulation.disk import PowerLossStorage
from chaos.simulation.windows_disk import WindowsDisk
from kraft.server import data_directories
from kraft.server.broker.cluster.controller_links import VoterFile
from kraft.server.broker.disks.erasure_deadlines import read_deadlines, write_deadlines
from kraft.server.broker.disks.partition_metadata import PARTITION_METADATA, read_topic_ids, write_topic_id
from kraft.server.system.windows_storage import WindowsStorage
from logstore import checkpoints
from logstore.checkpoints import META_PROPERTIES, MetaProperties
from logstore.disk.files import write_whole
from logstore.erasure import Deadline
from logstore.identity_files import keep_copy
from tests.power_losses import NoLuck, either_order, lose_power, unlucky_disk

ROOT = "data"
META = MetaProperties(1, "cluster", "directory")

pytestmark = either_order


@pytest.fixture
def storage() -> PowerLossStorage:
    return unlucky_disk(ROOT)


def test_the_identity_and_its_repair(storage, keeps_names):
    path = f"{ROOT}/{META_PROPERTIES}"
    checkpoints.write_meta_properties(storage, ROOT, META)
    lose_power(storage, keeps_names=keeps_names)
    intact = storage.read_text(path)
    assert checkpoints.read_meta_properties(storage, ROOT) == META
    keep_copy(storage, path, checkpoints.parse_meta_properties)
    storage.flip_bit(path, 7)
    assert keep_copy(storage, path, checkpoints.parse_meta_properties)
    lose_power(storage, keeps_names=keeps_names)
    assert storage.read_text(path) == intact


def test_a_write_beside_a_lone_copy_leaves_no_older_copy(storage, keeps_names):
    path = f"{ROOT}/{META_PROPERTIES}"
    checkpoints.write_meta_properties(storage, ROOT, META)
    keep_copy(storage, path, checkpoints.parse_meta_properties)
    storage.remove_for_good(path)
    checkpoints.write_meta_properties(storage, ROOT, META)
    assert not storage.exists(f"{path}.copy")
    lose_power(storage, keeps_names=keeps_names)
    assert checkpoints.read_meta_properties(storage, ROOT) == META


def test_the_mark_of_a_clean_stop_and_its_removal(storage, keeps_names):
    checkpoints.mark_clean_shutdown(storage, ROOT, 5)
    lose_power(storage, keeps_names=keeps_names)
    assert checkpoints.clean_shutdown_epoch(storage, ROOT) == 5
    checkpoints.clear_clean_shutdown(storage, ROOT)
    lose_power(storage, keeps_names=keeps_names)
    assert checkpoints.clean_shutdown_epoch(storage, ROOT) is None


def test_a_corrected_topic_id(storage, keeps_names):
    topic_id = UUID(int=7)
    write_topic_id(storage, ROOT, topic_id)
    storage.remove_for_good(f"{ROOT}/{PARTITION_METADATA}")
    write_topic_id(storage, ROOT, topic_id, read_topic_ids(storage, ROOT))
    lose_power(storage, keeps_names=keeps_names)
    assert tuple(read_topic_ids(storage, ROOT)) == (topic_id, topic_id)


def test_the_deadlines_of_erasures(storage, keeps_names):
    deadlines = {(bytes(16), 0): (Deadline(3, 1000),)}
    write_deadlines(storage, ROOT, deadlines)
    lose_power(storage, keeps_names=keeps_names)
    assert read_deadlines(storage, [ROOT]) == deadlines


async def test_the_known_voters(storage, keeps_names):
    await VoterFile(storage, ROOT).write({1: ("node-1", 9093)})
    lose_power(storage, keeps_names=keeps_names)
    assert VoterFile(storage, ROOT).read() == {1: ("node-1", 9093)}


def test_the_bar_of_a_directory(storage, keeps_names):
    config = SimpleNamespace(metadata_dir=ROOT, log_dirs=(ROOT,), is_member=False)
    data_directories.bar_directories(storage, config, "This node is a copy")
    lose_power(storage, keeps_names=keeps_names)
    with pytest.raises(data_directories.FormatError, match="This node is a copy"):
        data_directories._check_not_barred(storage, config)


def test_the_files_of_windows(storage, keeps_names):
    disk = WindowsDisk(storage, NoLuck())
    windows = WindowsStorage(disk, pause=disk.pause)
    write_whole(windows, f"{ROOT}/bytes", b"bytes", durable=True)
    windows.write_text_atomically(f"{ROOT}/text", "text")
    lose_power(storage, keeps_names=keeps_names)
    assert storage.contents() == {f"{ROOT}/bytes": b"bytes", f"{ROOT}/text": b"text"}
