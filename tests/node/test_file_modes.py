"""What a node creates is closed to other accounts. In the image, it is open to the node's group."""

import os
import shutil
import stat
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from cli.image.layout import install
from kraft.launch.children import reserve_pair
from kraft.system import files, modes
from tests.takeover.kafka_files import ONE_NODE, unpack

pytestmark = pytest.mark.linux

PROGRAM = [sys.executable, "-m", "kraft"]


@contextmanager
def running(*flags, prefix=(), environment=None):
    """A node under the usual umask. Gives a function that runs a command against the node."""
    port = reserve_pair(1)
    listeners = [f"--listeners=CLIENTS://127.0.0.1:{port}", f"--node-listener=127.0.0.1:{port + 1}"]
    command = [*prefix, *PROGRAM, "run", *listeners, *map(str, flags)]
    variables = os.environ | (environment or {})

    def kraft(*words):
        asked = [*PROGRAM, *map(str, words), "-b", f"127.0.0.1:{port}"]
        done = subprocess.run(asked, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, umask=0o022, env=variables) as node:
        try:
            lines = []
            for line in node.stderr:
                lines.append(line)
                if "node.ready" in line:
                    break
            else:
                pytest.fail("".join(lines))
            yield kraft
        finally:
            node.terminate()
            _, rest = node.communicate()
    assert node.returncode == 0, rest


def modes_below(*folders):
    paths = [path for folder in folders for path in (folder, *folder.rglob("*"))]
    return {path: path.stat().st_mode & 0o777 for path in paths}


def fill(kraft, folder, value):
    """Write a record and a backup as the administrator of a secure node; returns all values."""
    login = ["--command-config", folder / "data/clients/admin.properties"]
    kraft("topics", "create", "payroll", "--if-not-exists", *login)
    kraft("produce", "payroll", value, *login)
    kraft("configs", "set", "--cluster", f"object.storage.url={(folder / 'bucket').as_uri()}", *login)
    kraft("backups", "create", *login)
    return kraft("consume", "payroll", "--exit", *login)


@pytest.mark.cluster
def test_no_file_of_a_node_is_open_to_other_accounts(tmp_path):
    with running("--init", "--secure", "--log-dirs", tmp_path / "data") as kraft:
        fill(kraft, tmp_path, "secret")
    found = modes_below(tmp_path / "data", tmp_path / "bucket")
    assert any(path.suffix == ".log" for path in found)
    assert [path for path, mode in found.items() if mode & 0o077] == []


@pytest.mark.cluster
def test_format_closes_its_directory(tmp_path):
    command = [*PROGRAM, "format", "--node-id=1", f"--log-dirs={tmp_path / 'data'}"]
    subprocess.run(command, check=True, umask=0o022, capture_output=True)
    assert set(modes_below(tmp_path / "data").values()) == {0o700, 0o600}


@pytest.mark.cluster
def test_a_takeover_closes_its_files_and_leaves_kafkas(tmp_path):
    (directory,) = unpack(ONE_NODE, tmp_path)
    kafkas = modes_below(directory)
    with running("--take-over", "--log-dirs", directory, "--set=log.retention.ms=-1"):
        found = modes_below(directory)
    assert kafkas.items() <= found.items()
    inodes = {path.stat().st_ino for path in kafkas}
    still_open = [path for path, mode in modes_below(directory).items() if mode & 0o077]
    assert [path for path in still_open if path.stat().st_ino not in inodes] in ([], [directory / ".lock"])


@pytest.mark.cluster
def test_in_the_image_the_user_may_change_within_its_group():
    if os.geteuid() or not shutil.which("setpriv"):
        pytest.skip("needs root and setpriv")
    with tempfile.TemporaryDirectory() as name:  # other users cannot enter pytest's folders
        root = Path(name)
        root.chmod(0o755)
        install(root)
        volume = root / "var/lib/kraft"
        (volume / "data").mkdir()
        (volume / "data").chmod(stat.S_IMODE(volume.stat().st_mode))  # as a new volume has it
        flags = ("--init", "--secure", "--log-dirs", volume / "data")
        for user in (1234, 5678):
            as_user = ["setpriv", f"--reuid={user}", "--regid=4321", "--clear-groups"]
            with running(*flags, prefix=as_user, environment={"KRAFT_IMAGE_ROOT": name}) as kraft:
                values = fill(kraft, volume, f"of-{user}")
        assert ("of-1234" in values, "of-5678" in values) == (True, True)
        found = modes_below(volume / "data", volume / "bucket")
        assert [path for path, mode in found.items() if mode not in (0o660, 0o770)] == [volume / "data"]


@pytest.mark.parametrize(
    ("given", "shares_with_group", "ordinary", "secret"),
    [
        (0o022, False, 0o600, 0o600),
        (0o002, False, 0o600, 0o600),
        (0o027, False, 0o640, 0o600),
        (0o022, True, 0o660, 0o660),
        (0o077, True, 0o600, 0o600),
    ],
)
def test_only_a_umask_that_is_closed_to_others_stays(given, shares_with_group, ordinary, secret, tmp_path):
    earlier = os.umask(given)
    try:
        with modes.closed_to_others(shares_with_group=shares_with_group):
            (tmp_path / "file").touch()
            assert modes.under_rule(files.PRIVATE) == secret
    finally:
        assert os.umask(earlier) == given
    assert stat.S_IMODE((tmp_path / "file").stat().st_mode) == ordinary
