"""A power loss during or after a takeover, a release or a discard."""

import contextlib
from pathlib import Path

import pytest

from chaos.simulation.disk import PowerLossError
from kraft.server.config.taken_over import OWN_FOLDER
from kraft.server.takeover import building, way_back
from kraft.server.takeover.fingerprints import read_record
from logstore.checkpoints import META_PROPERTIES
from tests.syncs.real_disk import RealDisk
from tests.takeover.kafka_files import ONE_NODE, append_records, config_of, digests, largest_log, unpack
from tests.takeover.test_kills import two_disks

pytestmark = pytest.mark.linux


def own_files(directory: Path) -> dict[Path, bytes]:
    return digests(directory / OWN_FOLDER, with_own=True)


def taken_over(disk: RealDisk, folder: Path) -> Path:
    (directory,) = unpack(ONE_NODE, folder)
    config_of(directory)
    disk.settle()
    return directory


@pytest.mark.parametrize("few_logs", [0, 1000], ids=["one sync of the volume", "a sync of each file"])
def test_a_takeover_is_durable(
    disk: RealDisk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, few_logs: int
) -> None:
    monkeypatch.setattr(building, "_FEW_LOGS", few_logs)
    (directory,) = unpack(ONE_NODE, tmp_path)
    disk.settle()
    config_of(directory)
    before = own_files(directory)
    disk.lose_power()
    assert own_files(directory) == before != {}


def test_the_second_disk_keeps_its_draft_when_the_first_has_been_taken_over(
    disk: RealDisk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = two_disks(tmp_path)
    disk.settle()
    put_in_place = building._put_in_place

    def lose_power_afterwards(directory: Path) -> None:
        put_in_place(directory)
        raise PowerLossError

    with monkeypatch.context() as patch:
        patch.setattr(building, "_put_in_place", lose_power_afterwards)
        with pytest.raises(PowerLossError):
            config_of(f"{first},{second}")
    disk.lose_power()
    building.finish_renames([first, second])
    assert read_record(second / OWN_FOLDER) is not None


def test_kafka_cannot_start_on_the_remains_of_a_release(disk: RealDisk, tmp_path: Path) -> None:
    """The removals in the folders of the logs reach the disk first."""
    for syncs in range(2):
        directory = taken_over(disk, tmp_path / str(syncs))
        kafkas = digests(directory)
        disk.syncs_left = syncs
        with contextlib.suppress(PowerLossError):
            way_back.release(directory, read_record(directory / OWN_FOLDER))
        disk.lose_power(lambda folder, directory=directory: folder != directory)
        assert (directory / way_back.RELEASED_FOLDER).exists() or digests(directory) == kafkas


def test_a_release_is_durable_and_drops_what_kafka_has_appended(disk: RealDisk, tmp_path: Path) -> None:
    directory = taken_over(disk, tmp_path)
    segments = {path: digest for path, digest in own_files(directory).items() if path.suffix == ".log"}
    append_records(largest_log(directory), [(b"key", b"from Kafka")])
    disk.settle()
    way_back.release(directory, read_record(directory / OWN_FOLDER))
    disk.lose_power()
    assert segments.items() <= own_files(directory).items()
    assert read_record(directory / OWN_FOLDER) is None
    assert (directory / META_PROPERTIES).samefile(directory / OWN_FOLDER / META_PROPERTIES)


def test_a_discard_is_durable(disk: RealDisk, tmp_path: Path) -> None:
    directory = taken_over(disk, tmp_path)
    way_back.discard(directory)
    disk.lose_power()
    assert not (directory / OWN_FOLDER).exists()
