"""A file that cannot be read says nothing of a directory's owner or state."""

from __future__ import annotations

import pytest

from cli.kafka_data import refuse_kafka_data
from kraft.server.data_directories import FormatError


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def test_an_unreadable_directory_does_not_pass_for_kafkas(tmp_path):
    write(tmp_path, {"orders-0/0.log": ""})
    (tmp_path / "meta.properties").mkdir()  # exists, and every read fails
    refuse_kafka_data([str(tmp_path)])


def test_a_directory_that_kafka_has_formatted_is_refused_with_the_error_of_its_read(tmp_path):
    write(tmp_path, {"meta.properties": "#\nversion=1", "orders-0/0.log": ""})
    (tmp_path / "__cluster_metadata-0/quorum-state").mkdir(parents=True)
    with pytest.raises(FormatError, match="quorum-state: Is a directory"):
        refuse_kafka_data([str(tmp_path)])
