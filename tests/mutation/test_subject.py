"""CI does not run `make mutation`, so these tests notice when its files have moved."""

import pytest

from tests.chaos.test_random_histories import COUNTS
from tests.mutation.subject import AREAS, HISTORIES, TESTS, matching


def test_each_file_of_the_subject_exists_and_belongs_to_one_area() -> None:
    paths = [path for patterns in AREAS.values() for path in matching(patterns)]
    assert len(paths) == len(set(paths))
    assert set(paths).isdisjoint(matching(TESTS))


def test_a_moved_file_is_noticed() -> None:
    with pytest.raises(FileNotFoundError, match="moved"):
        matching(["logstore/log.py", "logstore/moved/*.py"])


def test_only_histories_that_ci_runs_count() -> None:
    assert all(count <= COUNTS[layer].quick + COUNTS[layer].ci for layer, count in HISTORIES.items())
