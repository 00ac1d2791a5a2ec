"""The choice of the data directory."""

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from cli.image.directories import disposable_directories, parse_volumes, with_image_directory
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
from tests.example_counts import scaled

NONE, MEMORY, ANONYMOUS, OF_POD, MOUNTED = Volume
HOME = "/var/lib/kraft"
KAFKA = "/var/lib/kafka/data"
BITNAMI = "/bitnami/kafka/data"
TMP = "/tmp/logs"
NEW_HOME = Place(HOME, ANONYMOUS)


@pytest.mark.parametrize(
    ("home", "others", "chosen"),
    [
        (NEW_HOME, [Place(KAFKA), Place(BITNAMI)], HOME),
        (NEW_HOME, [Place(KAFKA), Place(BITNAMI, MOUNTED)], BITNAMI),
        (Place(HOME, MOUNTED), [Place(KAFKA, MOUNTED)], KAFKA),
        (NEW_HOME, [Place(KAFKA, MEMORY), Place(BITNAMI, MOUNTED, is_below_mount=True)], BITNAMI),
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
    assert choose_default(home, others).path == chosen


def test_two_directories_with_data_need_a_setting() -> None:
    with pytest.raises(ConfigError, match="both hold the data of a node"):
        choose_default(NEW_HOME, [Place(KAFKA, has_data=True), Place(BITNAMI, has_data=True)])


def test_a_setting_wins_over_the_default() -> None:
    wanted = Place(KAFKA, MOUNTED)
    assert choose_beside_setting([wanted], NEW_HOME, []) == Choice(None)
    assert choose_beside_setting([wanted], Place(HOME, MOUNTED), []) == Choice(None)
    assert choose_beside_setting([Place(TMP)], NEW_HOME, []) == Choice(None)


@pytest.mark.parametrize(
    ("home", "wanted"),
    [
        (Place(HOME, MOUNTED, has_data=True), Place(KAFKA, MOUNTED)),
        (Place(HOME, ANONYMOUS, has_data=True), Place(TMP)),
        (Place(HOME, MOUNTED), Place(KAFKA, expects_volume=True)),
    ],
)
def test_a_file_for_an_earlier_image_keeps_its_volume(home: Place, wanted: Place) -> None:
    choice = choose_beside_setting([wanted], home, [])
    assert choice.path == HOME
    assert wanted.path in str(choice.warning)


def test_data_are_not_left_in_an_anonymous_volume_beside_the_users_volume() -> None:
    home = Place(HOME, ANONYMOUS, has_data=True)
    mounted = Place(KAFKA, MOUNTED)
    with pytest.raises(ConfigError, match="anonymous volume"):
        choose_default(home, [mounted])
    with pytest.raises(ConfigError, match="anonymous volume"):
        choose_beside_setting([mounted], home, [])


def test_a_node_does_not_start_empty_beside_data() -> None:
    known = [NEW_HOME, Place(KAFKA, MOUNTED, has_data=True)]
    with pytest.raises(ConfigError, match=f"would start empty in {TMP}. Set KAFKA_LOG_DIRS={KAFKA}"):
        refuse_empty_start([Place(TMP)], known, "KAFKA_LOG_DIRS")


def test_a_setting_that_misses_the_volume_yields_to_it_at_each_start() -> None:
    for has_data in (False, True):
        choice = choose_beside_setting([Place(TMP)], NEW_HOME, [Place(KAFKA, MOUNTED, has_data)])
        assert (choice.path, "Remove the setting" in str(choice.warning)) == (KAFKA, True)


def places(path: str) -> st.SearchStrategy[Place]:
    is_below_mount = st.just(False) if path == HOME else st.booleans()
    return st.builds(
        Place, st.just(path), st.sampled_from(Volume), st.booleans(), is_below_mount=is_below_mount
    )


def outcome(home: Place, wanted: Place | None, others: list[Place]) -> Place | None:
    """The directory in which the node starts. None if it refuses."""
    try:
        choice = choose_beside_setting([wanted], home, others) if wanted else choose_default(home, others)
        used = {each.path: each for each in (home, *others)}.get(choice.path, wanted)
        refuse_empty_start([used], [home, *others], "KAFKA_LOG_DIRS")
    except ConfigError:
        return None
    return used


@settings(max_examples=scaled(1000))
@given(places(HOME), st.none() | places(TMP), places(KAFKA), places(BITNAMI))
def test_no_guess_chooses_and_no_new_node_passes_over_a_volume(
    home: Place, wanted: Place | None, kafka: Place, bitnami: Place
) -> None:
    def misjudged(place: Place) -> Place:
        return replace(place, volume={ANONYMOUS: MOUNTED, MOUNTED: ANONYMOUS}.get(place.volume, place.volume))

    others = [kafka, bitnami]
    used = outcome(home, wanted, others)
    if used is None:
        return
    for guessed in ((misjudged(home), others), (home, [misjudged(kafka), bitnami])):
        other = outcome(guessed[0], wanted, guessed[1])
        assert other is None or other.path == used.path
    if not used.has_data:
        assert not any(each.has_data for each in (home, *others))
        of_user = MOUNTED, OF_POD
        has_volume = any(place.volume in of_user and not place.is_below_mount for place in (home, *others))
        assert used.volume in of_user or not has_volume or (used is wanted and used.is_on_volume)


def test_a_directory_that_cannot_be_read_is_not_empty() -> None:
    closed = Place(KAFKA, MOUNTED, is_readable=False)
    with pytest.raises(ConfigError, match=f"{KAFKA} cannot be read, so it may hold the data"):
        refuse_empty_start([NEW_HOME], [NEW_HOME, closed], "KAFKA_LOG_DIRS")


def test_a_directory_outside_the_volume_gets_a_warning() -> None:
    (warning,) = storage_warnings([Place(TMP)], [NEW_HOME, Place(KAFKA, MOUNTED)])
    assert warning.endswith(f"ALL RECORDS ARE LOST with the container. Use {KAFKA}, which is on a volume.")


def test_the_mount_table_tells_anonymous_volumes_from_the_users() -> None:
    table = f"""\
1 0 0:1 / / rw - overlay overlay rw
2 1 0:2 / /tmp rw - tmpfs tmpfs rw
3 1 8:1 /var/lib/docker/volumes/{"a1" * 32}/_data /var/lib/kraft rw - ext4 /dev/sda1 rw
4 1 8:1 /var/lib/docker/volumes/shop_data/_data /bitnami rw - ext4 /dev/sda1 rw
5 1 8:1 /home/ann/data /my\\040data rw - ext4 /dev/sda1 rw
6 1 8:2 /{"b2" * 32}/_data /on/its/own/disk rw - ext4 /dev/sda2 rw
7 1 0:3 / /var/lib/kafka/data rw - tmpfs tmpfs rw
"""
    assert parse_volumes(table, Path("/")) == {
        Path(HOME): ANONYMOUS,
        Path("/bitnami"): MOUNTED,
        Path("/my data"): MOUNTED,
        Path("/on/its/own/disk"): ANONYMOUS,
        Path(KAFKA): MEMORY,
    }


def test_the_images_directory_with_data_may_be_named() -> None:
    used = Place(HOME, ANONYMOUS, has_data=True)
    assert choose_beside_setting([used], used, []) == Choice(None)
    refuse_empty_start([used], [used, Place(KAFKA, MOUNTED, has_data=True)], "KAFKA_LOG_DIRS")


def test_the_volume_that_kafkas_images_declare_is_replaced_by_ours() -> None:
    wanted = Place(KAFKA, expects_volume=True)
    assert choose_beside_setting([wanted], NEW_HOME, []).path == HOME
    choice = choose_beside_setting([wanted], Place(HOME, ANONYMOUS, is_writable=False), [])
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
    assert "not on the volume" in str(chosen.warning)


@pytest.mark.parametrize(
    ("source", "volumes"),
    [
        ("/var/lib/docker/volumes/shop_data/_data", {Path("/tmp"): MOUNTED}),
        ("/var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/tmp", {}),
    ],
)
def test_a_lasting_volume_at_tmp_is_the_users(source: str, volumes: dict[Path, Volume]) -> None:
    assert parse_volumes(f"1 0 8:1 {source} /tmp rw - ext4 /dev/sda1 rw", Path("/")) == volumes


@pytest.mark.linux
@pytest.mark.parametrize(
    ("source", "point", "kind", "is_disposable"),
    [
        ("/docker/volumes/shop/_data", "/elsewhere", "ext4", True),
        ("/docker/volumes/shop/_data", HOME, "ext4", False),
        ("/docker/volumes/shop/_data", "/var/lib", "ext4", False),
        (f"/docker/volumes/{'a' * 64}/_data", HOME, "ext4", True),
        (f"/exports/{'a' * 64}", f"{HOME}/data", "nfs", False),
        ("/", HOME, "tmpfs", True),
        ("/kubelet/pods/1/volumes/kubernetes.io~empty-dir/data", HOME, "ext4", True),
    ],
)
def test_only_a_directory_that_ends_with_its_container_is_disposable(
    tmp_path, monkeypatch, source, point, kind, is_disposable
) -> None:
    (tmp_path / "mounts").write_text(f"1 0 8:1 {source} {tmp_path}{point} rw - {kind} /dev/sda1 rw")
    monkeypatch.setattr("cli.image.mounts._MOUNT_TABLE", tmp_path / "mounts")
    directory = f"{tmp_path}{HOME}/data"
    found = disposable_directories([directory], {"KRAFT_IMAGE_ROOT": str(tmp_path)})
    assert found == ((directory,) if is_disposable else ())
