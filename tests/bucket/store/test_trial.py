"""Real processes and a real S3 server: all disks are lost under a transactional load."""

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
    requested = requested - run.scene.began
    lost = lost - run.scene.began
    acknowledged = [event for event in events if getattr(event, "outcome", None) is Outcome.ACKNOWLEDGED]
    assert any(isinstance(event, Ended) and event.commit and event.at > lost for event in acknowledged)

    original = {event.record: event.copy_of for event in events if isinstance(event, Sent)}
    last_polls = [
        event for event in events if isinstance(event, Polled) and event.client == events[-1].client
    ]
    found = [read.record for poll in last_polls for read in poll.records]
    inputs = sorted(event for event in found if original[event] is None)
    assert sorted(original[event] for event in found if original[event] is not None) == inputs
    promised = {event.record for event in acknowledged if isinstance(event, Settled) and event.at < requested}
    assert set() < {event for event in promised if original[event] is None} < set(inputs)
