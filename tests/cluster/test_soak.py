"""The shortest soak of real processes. One run has both planted leaks, and a healthy node beside them."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("processes")]

LEAKS = """
import math, sys

def plant(owner, name, value):
    getattr(owner, name)  # a renamed part ends the node
    setattr(owner, name, value)

if "--node-id" in sys.orig_argv:
    from kraft.server.system import long_lived

    # No node searches for cycles. Only a busy machine would reach the first search, which adds 3 MiB.
    plant(long_lived, "THAW_INTERVAL", math.inf)

if "--node-id" in sys.orig_argv and "broker" in sys.orig_argv:
    from kraft.server.transport.server.opening import Opening
    from logstore.producers.producers import ProducerStates

    # A TLS connection stays in a reference cycle, which is frozen for ever.
    def hand_over_and_keep(self, protocol, hand_over=Opening.hand_over):
        self.kept_transport = self.transport
        hand_over(self, protocol)

    plant(Opening, "hand_over", hand_over_and_keep)
    plant(long_lived, "LONG_COLLECTION", 0.0)  # as on a slow machine

    # A new replica dates the producers of copied batches by its own clock.
    plant(ProducerStates, "date_by_timestamp", lambda *_: None)
"""


def test_a_short_soak_churns_every_kind_and_finds_the_planted_leaks(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(LEAKS)
    scratch = tmp_path / "scratch"
    out = tmp_path / "out"
    scratch.mkdir()
    options = ["--soak", "--nodes", "1+2", "--for", "1m", "--seed", "1", "--out", str(out)]
    finished = subprocess.run(
        [sys.executable, "-m", "chaos", "run", *options],
        env={**os.environ, "PYTHONPATH": str(tmp_path), "TMPDIR": str(scratch)},
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )
    output = finished.stdout + finished.stderr
    assert finished.returncode == 1, output
    assert re.search(r"^FAILED: broker-1: memory grew by", output, re.MULTILINE), output
    assert re.search(r"^FAILED: broker-\d: knew [\d,]+ producer ids after", output, re.MULTILINE), output
    assert "FAILED: controller" not in output, output
    assert "Confirm the growth with --for 1h." in output, output

    results = json.loads((out / "soak.json").read_text())
    assert not results["held"]
    assert min(results["metadata_snapshots"], results["replaced_replicas"]) > 0, output
    assert len(results["things"]["succeeded"]) == 15, output
    assert "broker-2 console" in {row["process"] for row in results["comparisons"]}
    assert (out / "evidence" / "broker-1.log").exists()
    assert list(scratch.iterdir()) == []
