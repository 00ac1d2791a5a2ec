"""The warnings and refusals about a node's directories in the image. `tmp_path` is the container's root."""

from pathlib import Path

import pytest

from cli.plain_arguments import read_arguments
from cli.run import node_config, read_start
from kraft.server.config import ConfigError

pytestmark = pytest.mark.linux

NODE = {"KAFKA_NODE_ID": "1", "KAFKA_PROCESS_ROLES": "broker,controller"}
LOSS = "ALL RECORDS ARE LOST"


@pytest.fixture(autouse=True)
def volumes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The image's anonymous volume, and a volume of the user at /kept."""
    (tmp_path / "mounts").write_text(
        f"1 0 8:1 /docker/volumes/{'a' * 64}/_data {tmp_path}/var/lib/kraft rw - ext4 /dev/sda1 rw\n"
        f"2 0 8:1 /docker/volumes/kept/_data {tmp_path}/kept rw - ext4 /dev/sda1 rw\n"
    )
    monkeypatch.setattr("cli.image.mounts._MOUNT_TABLE", tmp_path / "mounts")


def warnings_of_run(root: Path, arguments: list[str], variables: dict[str, str]) -> list[str]:
    options = read_arguments([each.replace("ROOT", str(root)) for each in arguments])
    variables = {name: text.replace("ROOT", str(root)) for name, text in variables.items()}
    start = read_start(options, {"KRAFT_IMAGE_ROOT": str(root), "HOME": str(root), **NODE, **variables})
    return [each.replace(str(root), "") for each in node_config(start).warnings]


@pytest.mark.parametrize(
    ("arguments", "variables", "lost"),
    [
        ([], {"KAFKA_LOG_DIRS": "ROOT/data"}, ["/data"]),
        ([], {"KAFKA_LOG_DIR": "ROOT/data"}, ["/data"]),
        ([], {"KRAFT_LOG_DIRS": "ROOT/data"}, ["/data"]),
        (["--config=ROOT/server.properties"], {}, ["/data"]),
        (["--log-dirs=ROOT/data"], {}, ["/data"]),
        ([], {"KAFKA_LOG_DIRS": "ROOT/kept/logs,ROOT/data"}, ["/data"]),
        ([], {"KAFKA_LOG_DIRS": "ROOT/kept/logs", "KAFKA_METADATA_LOG_DIR": "ROOT/data"}, ["/data"]),
        ([], {}, ["/var/lib/kraft"]),
        ([], {"KAFKA_LOG_DIRS": "ROOT/var/lib/kafka/data"}, ["/var/lib/kraft"]),
        ([], {"KAFKA_LOG_DIRS": "ROOT/kept"}, []),
        (["--log-dirs=ROOT/kept/logs"], {}, []),
    ],
)
def test_each_directory_outside_the_users_volumes_gets_a_warning(
    arguments: list[str], variables: dict[str, str], lost: list[str], tmp_path: Path
) -> None:
    (tmp_path / "server.properties").write_text(f"log.dirs={tmp_path}/data")
    warnings = warnings_of_run(tmp_path, arguments, variables)
    assert [each.split()[0] for each in warnings if LOSS in each] == lost


def put_data(directory: Path) -> None:
    directory.mkdir(parents=True)
    (directory / "meta.properties").touch()


@pytest.mark.parametrize(
    ("arguments", "variables", "former", "setting"),
    [
        (["--log-dirs=ROOT/kept"], {}, "var/lib/kraft", "--log-dirs"),
        (["--log-dirs=ROOT/kept"], {}, "var/lib/kraft/data", "--log-dirs"),
        (["--set=log.dirs=ROOT/kept"], {}, "var/lib/kraft", "log.dirs"),
        ([], {"KRAFT_LOG_DIRS": "ROOT/kept"}, "var/lib/kraft", "KRAFT_LOG_DIRS"),
        ([], {"KRAFT_LOG_DIRS": "ROOT/kept"}, "bitnami/kafka/data", "KRAFT_LOG_DIRS"),
        ([], {"KAFKA_LOG_DIRS": "ROOT/kept"}, "var/lib/kafka/data", "KAFKA_LOG_DIRS"),
        (["--config=ROOT/server.properties"], {}, "var/lib/kafka/data", "log.dirs"),
    ],
)
def test_a_node_starts_empty_beside_data_only_in_a_directory_that_is_declared_new(
    arguments: list[str], variables: dict[str, str], former: str, setting: str, tmp_path: Path
) -> None:
    (tmp_path / "server.properties").write_text(f"log.dirs={tmp_path}/kept")
    put_data(tmp_path / former)
    for declared in ({}, {"START_EMPTY_IN": "ROOT/other"}, {"START_EMPTY_IN": "true"}):
        with pytest.raises(ConfigError) as refusal:
            warnings_of_run(tmp_path, arguments, variables | declared)
        (line,) = str(refusal.value).replace(str(tmp_path), "").splitlines()
        assert line.startswith(
            f"/{former} holds the data of a node, and this node would start empty in /kept"
        )
        assert f"Set {setting}=/{former} " in line
        assert "START_EMPTY_IN=/kept" in line
    assert not (tmp_path / "kept").exists()
    assert warnings_of_run(tmp_path, arguments, variables | {"START_EMPTY_IN": "ROOT/kept/"}) == []


def test_naming_the_images_directory_does_not_hide_other_data(tmp_path: Path) -> None:
    put_data(tmp_path / "var/lib/kafka/data")
    with pytest.raises(ConfigError, match=f"would start empty in {tmp_path}/var/lib/kraft"):
        warnings_of_run(tmp_path, [], {"KAFKA_LOG_DIRS": "ROOT/var/lib/kraft"})


@pytest.mark.parametrize(
    "variables",
    [
        {"KRAFT_LOG_DIRS": "ROOT/kept/new,ROOT/kept/old"},
        {"KRAFT_LOG_DIRS": "ROOT/kept/new", "KRAFT_METADATA_LOG_DIR": "ROOT/kept/old"},
    ],
)
def test_a_node_with_data_takes_a_new_directory(variables: dict[str, str], tmp_path: Path) -> None:
    put_data(tmp_path / "var/lib/kraft")
    put_data(tmp_path / "kept/old")
    assert warnings_of_run(tmp_path, [], variables) == []


@pytest.mark.parametrize("former", ["kept", "kept/logs", "kept/kafka/data"])
def test_data_in_any_volume_stops_an_empty_start(former: str, tmp_path: Path) -> None:
    put_data(tmp_path / former)
    with pytest.raises(ConfigError, match=f"{former} holds the data of a node"):
        warnings_of_run(tmp_path, [], {})


def test_brokers_may_share_a_volume_with_a_folder_for_each(tmp_path: Path) -> None:
    put_data(tmp_path / "kept/first")
    assert warnings_of_run(tmp_path, [], {"KAFKA_LOG_DIRS": "ROOT/kept/second"}) == []


def test_a_failed_look_into_a_directory_stops_an_empty_start(tmp_path: Path) -> None:
    (tmp_path / "var/lib/kafka/data").mkdir(parents=True)
    (tmp_path / "var/lib/kafka/data/meta.properties").symlink_to("meta.properties")  # fails for root too
    with pytest.raises(ConfigError, match="var/lib/kafka/data cannot be read"):
        warnings_of_run(tmp_path, [], {})
