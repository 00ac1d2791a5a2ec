"""The guide's program for Quix Streams counts right, in an environment of its own."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

import kraft
from tests.docs.snippets import ROOT, snippets_of
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.long, pytest.mark.cluster]

HOUR_MS = 3_600_000
QUIX = Path(sys.prefix, "quixstreams")
"""`make test-long` installs the library there."""


def test_the_counts_are_right_after_a_stop_and_the_loss_of_the_local_state(kafka, tmp_path):
    (snippet,) = snippets_of(ROOT / "docs/aggregating.md")
    program = snippet.write(tmp_path, kafka.bootstrap_servers)
    hour = time.time_ns() // 1_000_000 // HOUR_MS * HOUR_MS - HOUR_MS
    with kraft.sync.connect(kafka.bootstrap_servers) as client:
        trips = client.topic(kafka.topic("trips"), key=str, value=dict[str, int])
        counts = client.topic(kafka.topic("trips-by-hour"), key=str)

        def latest_counts():
            records = counts.read(until_end=True, stable_only=True)
            return {record.key: json.loads(record.value)["trips"] for record in records}

        for run in (1, 2):
            for zone in ["harbour"] * 10 + ["airport"] * 3:
                trips.send({"cents": 900}, key=zone, timestamp=hour + run)
            (folder := tmp_path / f"run-{run}").mkdir()
            environment = os.environ | {"PYTHONPATH": str(QUIX)}
            with subprocess.Popen([sys.executable, "-S", program], cwd=folder, env=environment) as counting:
                try:
                    wanted = {"harbour": 10 * run, "airport": 3 * run}
                    eventually(latest_counts, wanted.__eq__)
                finally:
                    counting.terminate()
                    counting.wait(PATIENCE)
