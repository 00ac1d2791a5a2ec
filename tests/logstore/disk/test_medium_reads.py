"""Reads of the medium, with direct I/O and on a file system without it."""

import errno
import mmap
import os
import random

import pytest

from logstore.disk import page_cache
from logstore.disk.page_cache import PIECE, SystemCache
from logstore.disk.storage import LocalStorage, StorageError
from logstore.system.direct_reads import open_uncached

pytestmark = pytest.mark.linux

PAGE = mmap.PAGESIZE
CONTENT = random.Random(0).randbytes(2 * PIECE + 7)


@pytest.fixture
def file(tmp_path):
    file = LocalStorage().open(f"{tmp_path}/file", create=True)
    file.write_at(0, CONTENT)
    yield file
    file.close()


@pytest.fixture
def direct_file(file):
    if (descriptor := open_uncached(file.fileno(), file.path)) is None:
        pytest.skip("the file system has no direct I/O")
    os.close(descriptor)
    return file


def fail_direct_reads(monkeypatch, code):
    def read_into(*_):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(page_cache, "read_into", read_into)


@pytest.mark.parametrize("has_direct_io", [True, False])
def test_any_range_is_read_up_to_the_end_of_the_file(file, has_direct_io, monkeypatch):
    if not has_direct_io:
        fail_direct_reads(monkeypatch, errno.EINVAL)
    cache = SystemCache()
    edges = (0, 1, PAGE - 1, PAGE, PIECE, PIECE + 1, 2 * PIECE, 2 * PIECE + 9, 3 * PIECE)
    for length in (len(CONTENT), PIECE, 0):
        file.truncate(length)
        for position in edges:
            for size in edges:
                assert cache.read_medium(file, position, size) == CONTENT[:length][position : position + size]


def test_the_open_file_is_read_after_another_has_taken_its_name(direct_file, tmp_path, monkeypatch):
    (tmp_path / "other").write_bytes(b"other")
    (tmp_path / "other").replace(direct_file.path)
    monkeypatch.setattr(direct_file, "read_at", lambda *_: pytest.fail("read through the cache"))
    assert SystemCache().read_medium(direct_file, 3, 5) == CONTENT[3:8]


@pytest.mark.parametrize("has_direct_io", [True, False])
def test_the_cache_stays_as_it_is(direct_file, has_direct_io, monkeypatch):
    if not has_direct_io:
        fail_direct_reads(monkeypatch, errno.EINVAL)
    cache = SystemCache()
    direct_file.sync()
    assert cache.read_medium(direct_file, 0, PIECE) == CONTENT[:PIECE]
    assert cache.has(direct_file, 0, PIECE)
    cache.drop(direct_file, 0, 4 * PIECE)
    was_cached = cache.has(direct_file, 0, 1)  # a tmpfs keeps its pages
    assert cache.read_medium(direct_file, 0, PIECE) == CONTENT[:PIECE]
    assert cache.has(direct_file, 0, 1) == was_cached


def test_the_cache_does_not_hide_a_failed_read(direct_file, monkeypatch):
    fail_direct_reads(monkeypatch, errno.EIO)
    descriptors = len(os.listdir("/proc/self/fd"))
    with pytest.raises(StorageError, match="file: Input/output error"):
        SystemCache().read_medium(direct_file, 0, 1)
    assert len(os.listdir("/proc/self/fd")) == descriptors


def test_a_closed_file_is_an_error(file):
    file.close()
    with pytest.raises(StorageError):
        SystemCache().read_medium(file, 0, 1)
