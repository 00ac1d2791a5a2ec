"""A soak measures the memory that a process has allocated, and not the page cache."""

import mmap
import os

import pytest

from chaos.soak.processes import family_usage

pytestmark = pytest.mark.linux

SIZE = 64 << 20


def memory() -> int:
    return next(family_usage("test", os.getpid())).memory


def test_allocated_pages_count() -> None:
    before = memory()
    with mmap.mmap(-1, SIZE, mmap.MAP_PRIVATE | mmap.MAP_POPULATE):
        assert memory() - before > SIZE / 2


def test_the_pages_of_a_mapped_file_do_not_count(tmp_path) -> None:
    with (tmp_path / "library").open("w+b") as file:
        file.truncate(SIZE)
        before = memory()
        with mmap.mmap(file.fileno(), SIZE, mmap.MAP_SHARED | mmap.MAP_POPULATE, mmap.PROT_READ):
            assert memory() - before < SIZE / 2
