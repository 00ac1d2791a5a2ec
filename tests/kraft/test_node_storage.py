"""Rolls and deletions neither sync nor free a file on the event loop."""

import errno
import os
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from kafkawire.records import build_batch
from kraft.server.system import node_storage
from kraft.server.system.node_storage import NodeStorage
from logstore.config import LogConfig
from logstore.disk import storage as local
from logstore.log import Log
from logstore.segments.aborted import AbortedTransaction


def open_in(directory: Path) -> list[str]:
    paths = [os.path.realpath(each) for each in Path("/proc/self/fd").iterdir()]
    return [each for each in paths if each.startswith(f"{directory}/")]


@pytest.fixture
def waits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The system calls of this thread that wait for the disk."""
    found: list[str] = []
    loop_thread = threading.get_ident()

    def watch(owner: object, name: str, would_wait: Callable[..., bool]) -> None:
        call = getattr(owner, name)

        def watched(*args: object) -> object:
            if threading.get_ident() == loop_thread and would_wait(*args):
                found.append(name)
            return call(*args)

        monkeypatch.setattr(owner, name, watched)

    def frees(*paths: str) -> bool:
        return os.path.exists(paths[-1]) and paths[-1] not in open_in(tmp_path)

    for owner, name in ((os, "fsync"), (local, "sync_data"), (os, "ftruncate")):
        watch(owner, name, lambda *_: True)
    watch(os, "remove", frees)
    watch(os, "replace", frees)
    watch(os, "close", lambda descriptor: not os.fstat(descriptor).st_nlink)
    return found


@pytest.mark.linux
async def test_rolls_and_retention_leave_the_waiting_to_threads(tmp_path: Path, waits: list[str]) -> None:
    storage = NodeStorage()
    config = LogConfig(segment_bytes=1000, retention_bytes=1, keeps_manifest=True)
    log = Log.open(storage, str(tmp_path), config, now_ms=0, new=True)
    for offset in range(0, 8, 2):
        log.append_as_leader(build_batch([(0, None, bytes(400))] * 2), 0, 0)
        log._content.segments.active.aborted.append(AbortedTransaction(1, offset, offset + 1, offset + 2))
    assert sum(getattr(each, "path", "").endswith(".txnindex") for each in log.files_to_sync()) == 3
    sending = log.read(0, 1000, up_to=2).file.fileno()
    assert log.apply_retention(0, log.end_offset) == 3
    assert sum(each.remove() for each in log.take_expired_files(0, urgently=True)) == 3
    del sending
    assert waits == []
    log.close(clean=False)
    storage.free_pending()
    assert open_in(tmp_path) == []


@pytest.mark.linux
async def test_pending_files_are_bounded_and_give_way_on_a_full_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_storage, "MOST_PENDING", 2)
    storage = NodeStorage()
    goes_on = threading.Event()
    storage._thread.submit(goes_on.wait)
    try:
        for _ in range(5):
            storage.write_text_atomically(f"{tmp_path}/file", "text", durable=False)
        assert len(open_in(tmp_path)) == 2
        assert storage.repeat(lambda: open_in(tmp_path), OSError(errno.ENOSPC, "full"), "file") == []
    finally:
        goes_on.set()


@pytest.mark.linux
def test_other_threads_free_only_large_files_themselves(tmp_path: Path) -> None:
    storage = NodeStorage()
    goes_on = threading.Event()
    storage._thread.submit(goes_on.wait)
    try:
        for name, size in (("small", 1), ("large", node_storage.LARGE_FILE)):
            (tmp_path / name).write_bytes(bytes(size))
            storage.remove(f"{tmp_path}/{name}")
        assert open_in(tmp_path) == [f"{tmp_path}/small (deleted)"]
    finally:
        goes_on.set()
