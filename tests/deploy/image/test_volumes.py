"""The choice of the data directory."""

from __future__ import annotations

from pathlib import Path

import pytest

from cli.image.directories import parse_volumes, with_image_directory
from cli.image.volumes import (
    Choice,
    Place,
    Volume,
    choose_beside_setting,
    choose_default,
    refuse_empty_start,
    storage_warnings,
)
from kraft.server.config import ConfigError

NONE, ANONYMOUS, MOUNTED = Volume
HOME, KAFKA, BITNAMI, TMP = "/var/lib/kraft", "/var/lib/kafka/data", "/bitnami/kafka/data", "/tmp/logs"
NEW_HOME = Place(HOME, ANONYMOUS)


@pytest.mark.parametrize(
    ("home", "others", "chosen"),
    [
        (NEW_HOME, [Place(KAFKA), Place(BITNAMI)], HOME),
        (NEW_HOME, [Place(KAFKA), Place(BITNAMI, MOUNTED)], BITNAMI),
        (Place(HOME, MOUNTED), [Place(KAFKA, MOUNTED)], HOME),
        (Place(HOME, MOUNTED), [Place(KAFKA, MOUNTED, has_data=True)], KAFKA),
        (Place(HOME, MOUNTED, has_data=True), [Place(KAFKA, MOUNTED, has_data=True)], HOME),
        (Place(HOME, ANONYMOUS, has_data=True), [Place(KAFKA)], HOME),
        (Place(HOME, ANONYMOUS, is_writable=False), [Place(KAFKA)], KAFKA),
        (NEW_HOME, [Place(KAFKA), Place(BITNAMI, MOUNTED, is_writable=False)], BITNAMI),
    ],
)
def test_the_default_is_where_data_are_and_else_where_a_volume_is(
    home: Place, others: list[Place], chosen: str
) -> None:
    assert choose_default(home, others) == Choice(chosen)


def test_two_directories_with_data_need_a_setting() -> None:
    with pytest.raises(ConfigError, match="both hold the data of a node"):
        choose_default(NEW_HOME, [Place(KAFKA, has_data=True), Place(BITNAMI, has_data=True)])


def test_a_setting_wins_over_the_default() -> None:
    wanted = Place(KAFKA, MOUNTED)
    assert choose_beside_setting([wanted], NEW_HOME) == Choice(None)
    assert choose_beside_setting([wanted], Place(HOME, MOUNTED)) == Choice(None)
    assert choose_beside_setting([Place(TMP)], NEW_HOME) == Choice(None)


@pytest.mark.parametrize(
    ("home", "wanted"),
    [
        (Place(HOME, MOUNTED, has_data=True), Place(KAFKA, MOUNTED)),
        (Place(HOME, ANONYMOUS, has_data=True), Place(TMP)),
        (Place(HOME, MOUNTED), Place(TMP)),
    ],
)
def test_a_file_for_an_earlier_image_keeps_its_volume(home: Place, wanted: Place) -> None:
    choice = choose_beside_setting([wanted], home)
    assert choice.path == HOME
    assert wanted.path in str(choice.warning)


def test_data_are_not_left_in_an_anonymous_volume_beside_the_users_volume() -> None:
    home, mounted = Place(HOME, ANONYMOUS, has_data=True), Place(KAFKA, MOUNTED)
    with pytest.raises(ConfigError, match="anonymous volume"):
        choose_default(home, [mounted])
    with pytest.raises(ConfigError, match="anonymous volume"):
        choose_beside_setting([mounted], home)


def test_a_node_does_not_start_empty_beside_data() -> None:
    known = [NEW_HOME, Place(KAFKA, MOUNTED, has_data=True)]
    with pytest.raises(ConfigError, match=f"would start empty in {TMP}. Set KAFKA_LOG_DIRS={KAFKA}"):
        refuse_empty_start([Place(TMP)], known, "KAFKA_LOG_DIRS")


def test_a_setting_that_misses_the_volume_is_obeyed_with_a_warning() -> None:
    assert choose_beside_setting([Place(TMP)], NEW_HOME).path is None
    (warning,) = storage_warnings([Place(TMP)], [NEW_HOME, Place(KAFKA, MOUNTED)])
    assert warning.endswith(f"ALL RECORDS ARE LOST with the container. Use {KAFKA}, which is on a volume.")


def test_the_mount_table_tells_anonymous_volumes_from_the_users() -> None:
    table = f"""\
1 0 0:1 / / rw - overlay overlay rw
2 1 0:2 / /tmp rw - tmpfs tmpfs rw
3 1 8:1 /var/lib/docker/volumes/{"a1" * 32}/_data /var/lib/kraft rw - ext4 /dev/sda1 rw
4 1 8:1 /var/lib/docker/volumes/shop_data/_data /bitnami rw - ext4 /dev/sda1 rw
5 1 8:1 /home/ann/data /my\\040data rw - ext4 /dev/sda1 rw
"""
    assert parse_volumes(table, Path("/")) == {
        Path(HOME): ANONYMOUS,
        Path("/bitnami"): MOUNTED,
        Path("/my data"): MOUNTED,
    }


def test_the_images_directory_with_data_may_be_named() -> None:
    used = Place(HOME, ANONYMOUS, has_data=True)
    assert choose_beside_setting([used], used) == Choice(None)
    refuse_empty_start([used], [used, Place(KAFKA, MOUNTED, has_data=True)], "KAFKA_LOG_DIRS")


def test_the_volume_that_kafkas_images_declare_is_replaced_by_ours() -> None:
    wanted = Place(KAFKA, expects_volume=True)
    assert choose_beside_setting([wanted], NEW_HOME).path == HOME
    choice = choose_beside_setting([wanted], Place(HOME, ANONYMOUS, is_writable=False))
    assert choice.path is None
    assert "ALL RECORDS ARE LOST" in "".join(storage_warnings([wanted], [wanted]))


@pytest.mark.linux
def test_a_mount_above_a_data_directory_does_not_stop_a_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "var/lib/kraft").mkdir(parents=True)
    (tmp_path / "var/lib/kraft/meta.properties").touch()
    (tmp_path / "mounts").write_text(f"1 0 8:1 /home/ann/scripts {tmp_path}/kafka rw - ext4 /dev/sda1 rw")
    monkeypatch.setattr("cli.image.mounts._MOUNT_TABLE", tmp_path / "mounts")
    chosen = with_image_directory({}, {"KRAFT_IMAGE_ROOT": str(tmp_path)})["log.dirs"]
    assert chosen.text == f"{tmp_path}{HOME}"
    assert "anonymous volume" in str(chosen.warning)


@pytest.mark.parametrize(
    ("source", "volumes"),
    [
        ("/var/lib/docker/volumes/shop_data/_data", {Path("/tmp"): MOUNTED}),
        ("/var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/tmp", {}),
    ],
)
def test_a_lasting_volume_at_tmp_is_the_users(source: str, volumes: dict[Path, Volume]) -> None:
    assert parse_volumes(f"1 0 8:1 {source} /tmp rw - ext4 /dev/sda1 rw", Path("/")) == volumes
