"""Large files are written back in pieces, so that disk progress is observable."""

import errno
import os
from pathlib import Path

import pytest

from logstore.disk.storage import LocalStorage, StorageError
from logstore.system import write_back
from logstore.system.write_back import PIECE


def test_appended_bytes_are_written_back_once_and_in_pieces(tmp_path: Path) -> None:
    file = LocalStorage().open(f"{tmp_path}/log", create=True)
    file.write_at(0, b"x" * (3 * PIECE + 1))
    assert len(list(file.write_back())) == 3
    assert list(file.write_back()) == []
    file.write_at(file.size(), b"x" * PIECE)
    assert len(list(file.write_back())) == 1
    file.truncate(10)
    assert list(file.write_back()) == []
    file.close()


def test_a_file_without_write_back_is_left_to_its_sync() -> None:
    reading, writing = os.pipe()
    os.write(writing, b"before")
    write_back.write_back(writing, 0)
    os.write(writing, b" and after")
    os.close(writing)
    assert os.read(reading, 100) == b"before and after"
    os.close(reading)
    with pytest.raises(OSError, match=os.strerror(errno.EBADF)):  # only the kind of file is excused
        write_back.write_back(-1, 0)


def test_a_failed_write_back_raises_a_storage_error(tmp_path: Path) -> None:
    file = LocalStorage().open(f"{tmp_path}/log", create=True)
    file.write_at(0, b"x" * (PIECE + 1))
    steps = file.write_back()
    os.close(file.fileno())
    with pytest.raises(StorageError, match=os.strerror(errno.EBADF)):
        list(steps)
