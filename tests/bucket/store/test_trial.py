"""Real processes and a real S3 server: all disks are lost under a transactional load."""

from __future__ import annotations

import pytest
from rich.console import Console

from chaos.harness.command import RunText, parse_options
from chaos.harness.run import Run
from chaos.harness.schedule import Schedule
from chaos.harness.trial import history
from chaos.harness.verdict import complaints
from chaos.judge.anomalies import check
from chaos.judge.history import Ended, Outcome, Polled, Sent, Settled

pytestmark = pytest.mark.tools

FAULTS = ["store-loses-responses", "store-throttles", "restore", "store-away", "store-slow"]


async def test_an_application_goes_on_after_a_restore_with_each_output_once(tmp_path, monkeypatch):
    # The list ends the run, and not the time. With `failovers`, the producers then stop.
    monkeypatch.setattr(Schedule, "_names", lambda _: iter(FAULTS))
    text = RunText("1+2", ",".join(FAULTS), "1h", "2s", "1", "copy", "kraft", failovers=99, store="seaweedfs")
    run = Run(parse_options(text, 200 * 3600, tmp_path / "out", keep=False), tmp_path, Console())
    await run.execute()
    assert (run.failure, complaints(run)) == (None, [])
    events = list(history(run))
    judgement = check(events)
    assert judgement.held, list(judgement.lines())

    ((requested, lost),) = run.scene.schedule.stage.bucket.losses
    requested, lost = requested - run.scene.began, lost - run.scene.began
    acknowledged = [each for each in events if getattr(each, "outcome", None) is Outcome.ACKNOWLEDGED]
    assert any(isinstance(each, Ended) and each.commit and each.at > lost for each in acknowledged)

    original = {each.record: each.copy_of for each in events if isinstance(each, Sent)}
    last_polls = [each for each in events if isinstance(each, Polled) and each.client == events[-1].client]
    found = [read.record for poll in last_polls for read in poll.records]
    inputs = sorted(each for each in found if original[each] is None)
    assert sorted(original[each] for each in found if original[each] is not None) == inputs
    promised = {each.record for each in acknowledged if isinstance(each, Settled) and each.at < requested}
    assert set() < {each for each in promised if original[each] is None} < set(inputs)
