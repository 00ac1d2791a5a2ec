"""When a node refuses to start after Kafka, and what the previews of a release and a discard list."""

import json
import shutil
from pathlib import Path

import pytest

from kraft.server.config.taken_over import KAFKA_FILES, OWN_FOLDER
from kraft.server.data_directories import FormatError
from kraft.server.takeover.way_back import RELEASED_FOLDER
from tests.takeover.kafka_files import ONE_NODE, append_records, command, config_of, largest_log, unpack

RECORD = (b"k", b"v")


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    (taken,) = unpack(ONE_NODE, tmp_path)
    config_of(taken)
    return taken


def topic_of(log: Path) -> str:
    return log.name.rpartition("-")[0]


def losses(verb: str, directory: Path) -> list[str]:
    status, output = command(verb, [directory])
    assert status == 0, output
    return [line.removeprefix("loses").strip() for line in output.splitlines() if line.startswith("loses")]


def test_a_start_of_kafka_that_has_changed_no_partition_does_not_bar_the_node(directory: Path) -> None:
    append_records(directory / "__cluster_metadata-0", [RECORD])
    (directory / ".kafka_cleanshutdown").write_text("of another epoch")
    assert config_of(directory).log_dirs == (str(directory / OWN_FOLDER),)


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_a_changed_partition_bars_the_node_and_the_first_remedy_keeps_its_records(
    is_of_earlier_release: bool, directory: Path
) -> None:
    if is_of_earlier_release:
        record = json.loads((path := directory / OWN_FOLDER / KAFKA_FILES).read_text())
        del record["of_partitions"]
        path.write_text(json.dumps(record | {"is_releasing": False}))
    config_of(directory)
    append_records(largest_log(directory), [RECORD])
    with pytest.raises(FormatError, match=r"takeover release.*takeover discard"):
        config_of(directory)


def test_a_release_that_has_only_begun_does_not_hide_kafkas_appends(directory: Path) -> None:
    append_records(largest_log(directory), [RECORD])
    (directory / RELEASED_FOLDER).mkdir()
    with pytest.raises(FormatError, match="Kafka has run"):
        config_of(directory)
    assert command("release", [directory], "--execute")[0] == 0
    config_of(directory)


def test_right_after_the_takeover_no_record_has_only_one_copy(directory: Path) -> None:
    assert losses("release", directory) == losses("discard", directory) == []


@pytest.mark.parametrize("name", ["invoices-0", f"invoices-0.{'a' * 32}-stray"])
def test_the_release_names_a_log_that_was_left_behind(name: str, directory: Path) -> None:
    shutil.copytree(largest_log(directory), directory / name)
    (line,) = losses("release", directory)
    assert "records of invoices, which the node has not taken over" in line


@pytest.mark.parametrize("is_whole", [False, True])
def test_the_release_names_records_that_the_node_has_deleted(is_whole: bool, directory: Path) -> None:
    own = directory / OWN_FOLDER / largest_log(directory).name
    first, second, *_ = sorted(own.glob("*.log"))
    shutil.rmtree(own) if is_whole else first.unlink()
    (line,) = losses("release", directory)
    assert f"of {topic_of(own)}, which the node has deleted" in line
    assert line.startswith(f"up to {int(second.stem) - int(first.stem)} ") != is_whole


def test_each_side_loses_only_what_it_has_written_itself(directory: Path) -> None:
    kafkas = largest_log(directory)
    append_records(directory / OWN_FOLDER / kafkas.name, [RECORD] * 3, in_new_segment=True)
    append_records(kafkas, [RECORD] * 5)
    topic = topic_of(kafkas)
    assert losses("release", directory) == [f"up to 5 records of {topic}, which the node has not taken over"]
    assert losses("discard", directory) == [
        f"up to 3 records of {topic}, which the node has got since the takeover"
    ]


def test_a_discard_removes_what_it_has_previewed(directory: Path) -> None:
    own = directory / OWN_FOLDER
    others = set(directory.iterdir()) - {own}
    assert str(own) in command("discard", [directory])[1]
    assert own.exists()
    assert command("discard", [directory], "--execute")[0] == 0
    assert set(directory.iterdir()) == others
