"""The temporary folders of writers and queries do not outlast a killed process for long."""

import subprocess
import sys
import tempfile

import pytest

from kraft.iceberg.scratch import ScratchFolder, remove_abandoned_folders

OWNER = """
from kraft.iceberg.scratch import ScratchFolder
folder = ScratchFolder()
(folder.path / "spilled").touch()
print(flush=True)
input()
"""


@pytest.mark.cluster
def test_a_folder_is_removed_once_its_owner_is_killed(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    own = ScratchFolder()
    with subprocess.Popen(
        [sys.executable, "-c", OWNER], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as owner:
        owner.stdout.readline()
        remove_abandoned_folders()
        owner.kill()
    assert list(tmp_path.glob("*/spilled"))
    remove_abandoned_folders()
    assert list(tmp_path.glob("kraft-*")) == [own.path]
    own.close()
    assert not own.path.exists()
