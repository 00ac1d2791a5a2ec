"""Both type checkers accept an application without `Any`, and find its marked mistakes."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

APPLICATION = Path(__file__).with_name("typed_application.py")
OPTIONS = {
    "mypy": ["--strict", "--disallow-any-expr", "--follow-imports=silent", f"--cache-dir={os.devnull}"],
    "pyright": ["--outputjson", "--pythonpath", sys.executable],
}


@pytest.mark.long
@pytest.mark.cluster
@pytest.mark.parametrize("checker", OPTIONS)
def test_an_application_is_fully_typed(checker: str, tmp_path: Path) -> None:
    (tmp_path / "application.py").write_bytes(APPLICATION.read_bytes())
    done = subprocess.run(
        [sys.executable, "-m", checker, *OPTIONS[checker], "application.py"],
        cwd=tmp_path,
        env=os.environ | {"PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"},  # skips the search for a newer version
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
