"""Each sync of a file or directory is needed by a test, or has a comment that says why none can need it."""

import subprocess
import sys

import pytest

from tests.syncs.sites import EXCUSE, ROOT, sites_in

SOURCE = f"""
def store(storage, file, is_flushed):
    file.sync()
    {EXCUSE} the next line has
    # the reason.
    yield from in_thread(
        partial(storage.sync_directory, "data")
    )
    yield DirectoryNames(storage, "data")
    write_whole(storage, "data/file", b"", durable=is_flushed)
    write_whole(storage, "data/file", b"", durable=False)
    storage.write_text_atomically("data/file", "")
    storage.write_text_atomically("data/file", "", durable=False)
    is_in_sync(file)
"""


def test_the_sweep_finds_each_form_of_a_sync_and_its_comment() -> None:
    found = [(each.line, each.is_excused) for each in sites_in("example.py", SOURCE)]
    assert found == [(3, False), (7, True), (9, False), (10, False), (12, False)]


@pytest.mark.planted
@pytest.mark.cluster
@pytest.mark.linux
def test_a_power_loss_shows_the_removal_of_each_sync() -> None:
    command = [sys.executable, "-m", "tests.syncs.sweep"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    print(done.stdout, done.stderr)
    assert done.returncode == 0
