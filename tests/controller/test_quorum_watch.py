"""`quorum.missing` gives the reason that this controller can see."""

import pytest

from kraft.process.events import HumanFormatter
from kraft.server.controller.quorum_watch import QuorumView, QuorumWatch
from kraft.server.quorum.config import QuorumConfig


def logged(caplog: pytest.LogCaptureFixture, *sights: QuorumView) -> list[str]:
    """The lines of a watch that has each view for 15 seconds."""
    caplog.set_level("INFO")
    watch = QuorumWatch(QuorumConfig(1, (1, 2, 3)), 0.0)
    for step in range(30 * len(sights)):
        watch.check(sights[step // 30], step / 2)
    return [HumanFormatter().format(record) for record in caplog.records]


@pytest.mark.parametrize(
    ("view", "reason"),
    [
        (QuorumView(None, (), ()), "2,3: not reachable"),
        (QuorumView(None, (2, 3), ()), "2,3: connected but silent"),
        (QuorumView(2, (2, 3), (3,)), "2: connected but silent"),
        (QuorumView(None, (2,), (2,), refused=(2,)), "2: in another quorum; 3: not reachable"),
        (QuorumView(None, (2, 3), (2, 3), disk_stalled=True), "a write to this controller's disk"),
        (QuorumView(None, (2,), (2,), awaited=(3,)), "this controller began with an empty directory"),
        (QuorumView(None, (2, 3), (2, 3)), "2,3: in contact but no leader"),
    ],
)
def test_the_reason_is_logged_once(caplog: pytest.LogCaptureFixture, view: QuorumView, reason: str) -> None:
    missing, found = logged(caplog, view, QuorumView(2, (2, 3), (2,)))
    assert f'needed=2 voters=3 reason="{reason}' in missing
    assert found.endswith("quorum.found leader=2")


def test_a_new_reason_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    first, second = logged(caplog, QuorumView(None, (), ()), QuorumView(None, (2, 3), (2, 3), (2, 3)))
    assert ("not reachable" in first, "another quorum" in second) == (True, True)


def test_a_pause_of_this_process_is_no_loss(caplog: pytest.LogCaptureFixture) -> None:
    QuorumWatch(QuorumConfig(1, (1, 2, 3)), 0.0).check(QuorumView(2, (2, 3), ()), 60.0)
    assert caplog.records == []


@pytest.mark.parametrize(("is_dynamic", "key"), [(True, "bootstrap.servers"), (False, "voters")])
def test_new_addresses_have_a_remedy(caplog: pytest.LogCaptureFixture, is_dynamic: bool, key: str) -> None:
    (missing,) = logged(caplog, QuorumView(None, (), (), is_dynamic=is_dynamic))
    assert f"set controller.quorum.{key} to the new addresses" in missing


def test_an_ordinary_failover_with_long_timeouts_is_no_loss(caplog: pytest.LogCaptureFixture) -> None:
    config = QuorumConfig.tuned(1, (1, 2, 3), election_timeout=2.4, majority_timeout=2.0)
    watch = QuorumWatch(config, 0.0)
    for step in range(11):
        watch.check(QuorumView(2, (2, 3), ()), step / 10 * config.election_timeout_max)
    assert caplog.records == []
