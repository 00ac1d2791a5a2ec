"""Chords need no Redis: Celery's database backends join them."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.waiting import PATIENCE

pytestmark = pytest.mark.cluster

ROOT = Path(__file__).resolve().parents[3]
APP = "tests.sdk.celery.chords"


@pytest.mark.parametrize("backend", ["sqlalchemy", "django"])
def test_a_chord_gets_its_results_or_fails_with_its_task(
    kraft_bootstrap: str, name: str, tmp_path: Path, backend: str
) -> None:
    """SQLAlchemy's backend polls by a task with a countdown. Django's backend counts in a table."""
    variables = os.environ | {
        "CHORDS_BROKER": f"kraft://{kraft_bootstrap}/{name}",
        "CHORDS_BACKEND": backend,
        "CHORDS_DATABASE": str(tmp_path / "results.sqlite3"),
    }
    work = [sys.executable, "-m", "celery", "-A", APP, "worker", "-Pthreads", "-c2", "--without-mingle"]
    send = [sys.executable, "-m", APP]
    with subprocess.Popen(send, cwd=ROOT, env=variables, stdout=subprocess.PIPE, text=True) as client:
        assert client.stdout.readline() == "PENDING\n"
        with subprocess.Popen(work, cwd=ROOT, env=variables) as worker:
            try:
                client.wait(3 * PATIENCE)
            finally:
                worker.kill()
                client.kill()
        assert client.stdout.read().split() == ["0.5", "ChordError"]
