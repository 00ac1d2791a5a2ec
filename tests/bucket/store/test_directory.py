"""The store of `file://` URLs, beyond the common contract."""

import errno
import os
import shutil
import threading

import pytest

from kraft.server.object_store import directory
from kraft.server.object_store.opening import open_store
from logstore.remote.extents import BucketError, UnreadableObjectError
from tests.waiting import PATIENCE, until


@pytest.fixture
async def store(tmp_path):
    return await open_store((tmp_path / "shop").as_uri(), {})


async def test_a_file_is_private_and_synced_before_it_has_its_name(store, tmp_path, monkeypatch):
    path = tmp_path / "shop/data/a"
    synced = []
    monkeypatch.setattr(os, "fsync", lambda file: synced.append((os.fstat(file).st_ino, path.exists())))
    await store.put("data/a", b"x")
    file, folder, root, volume = (entry.stat().st_ino for entry in (path, *path.parents[:3]))
    assert set(synced) == {(volume, False), (root, False), (file, False), (folder, True)}
    assert not any(entry.stat().st_mode & 0o077 for entry in tmp_path.rglob("*"))


@pytest.mark.parametrize(
    ("number", "words"),
    [(errno.ENOSPC, "the volume is full"), (errno.EACCES, "no permission"), (errno.EIO, "output error")],
)
async def test_a_failed_put_names_its_cause_and_leaves_no_file(store, tmp_path, monkeypatch, number, words):
    def fail(_):
        raise OSError(number, os.strerror(number))

    await store.put("data/a", b"x")
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(BucketError, match=f"^cannot write to file://.*{words}$"):
        await store.put("data/b", b"x")
    assert [entry.name for entry in tmp_path.rglob("*") if entry.is_file()] == ["a"]


@pytest.mark.parametrize(
    ("number", "is_damage"), [(errno.EACCES, True), (errno.EIO, True), (errno.EMFILE, False)]
)
async def test_a_file_that_cannot_be_read_counts_as_damaged(store, monkeypatch, number, is_damage):
    def fail(*_):
        raise OSError(number, os.strerror(number))

    await store.put("data/a", b"x")
    monkeypatch.setattr(directory, "open", fail, raising=False)
    with pytest.raises(BucketError) as caught:
        await store.get("data/a")
    assert isinstance(caught.value, UnreadableObjectError) == is_damage


async def test_an_unmounted_volume_is_neither_filled_nor_taken_for_empty(store, tmp_path):
    await store.put("data/a", b"x")
    (tmp_path / "shop").rename(tmp_path / "away")
    for opened in (store, await open_store(f"{store.url}/below", {})):
        for call in (
            opened.put("data/b", b""),
            opened.get("data/a"),
            anext(opened.list("data")),
            opened.delete(["a"]),
        ):
            with pytest.raises(BucketError, match="Mount the volume"):
                await call
    assert not (tmp_path / "shop").exists()


@pytest.mark.parametrize("is_mount_point", [False, True])
async def test_a_store_that_has_only_read_does_not_fill_an_unmounted_volume(store, tmp_path, is_mount_point):
    await store.put("owners/a", b"")
    restarted = await open_store(store.url, {})
    assert [each.name async for each in restarted.list("owners")] == ["owners/a"]
    (tmp_path / "shop").rename(tmp_path / "away")
    if is_mount_point:
        (tmp_path / "shop").mkdir()
    with pytest.raises(BucketError, match="Mount the volume"):
        await restarted.put("data/a", b"x")
    (tmp_path / "away").rename(tmp_path / "shop")
    await restarted.put("data/a", b"x")
    assert await store.get("data/a") == b"x"


@pytest.mark.parametrize("folder", [".unfinished", "data"])
async def test_a_removed_folder_is_made_again_only_beside_the_markers(store, tmp_path, folder):
    await store.put("owners/a", b"")
    await store.put("data/a", b"x")
    shutil.rmtree(tmp_path / "shop" / folder)
    await store.put("data/b", b"y")
    assert await store.get("data/b") == b"y"
    for name in (folder, "owners"):
        shutil.rmtree(tmp_path / "shop" / name)
    with pytest.raises(BucketError, match="Mount the volume"):
        await store.put("data/c", b"z")


@pytest.mark.parametrize("name", ["../other", "data/../../other", "/other", "data/\0", ""])
async def test_no_name_leaves_the_directory(store, name):
    for call in (store.put(name, b""), store.get(name), store.delete([name])):
        with pytest.raises(BucketError, match="is not the name of an object"):
            await call


async def test_a_deletion_removes_the_files_of_crashed_puts(store, tmp_path):
    await store.put("data/a", b"x")
    drafts = tmp_path / "shop/.unfinished"
    for name in ("old", "new"):
        (drafts / name).touch()
    os.utime(drafts / "old", (0, 0))
    await store.delete(["data/a"])
    assert os.listdir(drafts) == ["new"]


async def test_a_hanging_volume_takes_few_threads_and_no_caller(store, tmp_path, monkeypatch):
    back = threading.Event()
    hanging = set()
    monkeypatch.setattr(os, "fsync", lambda _: (hanging.add(threading.current_thread()), back.wait(PATIENCE)))
    monkeypatch.setattr(directory, "TIMEOUT", 0.01)
    for number in range(directory.MAX_THREADS + 3):
        with pytest.raises(BucketError, match="does not respond"):
            await store.put(f"data/{number}", b"x")
    await until(lambda: len(hanging) >= directory.MAX_THREADS)
    back.set()
    await until(lambda: not any(waiting.is_alive() for waiting in tuple(hanging)))
    assert len(os.listdir(tmp_path / "shop/data")) == directory.MAX_THREADS
