"""Each bug of `bugs.py` makes its test fail."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.planted.bugs import BUGS


@pytest.mark.planted
@pytest.mark.cluster
def test_each_planted_bug_fails_its_test(pytestconfig: pytest.Config, tmp_path: Path) -> None:
    """The tests run in another process, because a failing test may leave sockets and tasks behind."""
    plugins = ("tests.planted.plugin", "no:cacheprovider", "no:randomly", "no:unraisableexception")
    command = [sys.executable, "-m", "pytest", "-q", "-s", "--tb=short", f"--basetemp={tmp_path}"]
    command += [f"-p{name}" for name in plugins] + [bug.node_id for bug in BUGS.values()]
    done = subprocess.run(command, cwd=pytestconfig.rootpath, capture_output=True, text=True, check=False)
    print(done.stdout, done.stderr)
    assert done.returncode == 0
    assert [name for name in BUGS if f"{name}: " not in done.stdout] == []
