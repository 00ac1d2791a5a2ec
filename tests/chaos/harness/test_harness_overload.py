"""Which changes of leadership count as failures under overload."""

import pytest

from chaos.harness.nemeses.overload import Leadership, failovers_between
from kraft.client.cluster import Partition


def led_by(leader: int, epoch: int, replicas: tuple[int, ...] = (1, 2, 3), term: int = 1) -> Leadership:
    return Leadership(term, {"t-0": Partition(0, leader, epoch, replicas, replicas, ())})


@pytest.mark.parametrize(
    ("before", "after", "failures"),
    [
        pytest.param(led_by(1, 0), led_by(1, 0), 0, id="unchanged"),
        pytest.param(led_by(2, 1), led_by(1, 2), 0, id="back to the preferred leader"),
        pytest.param(led_by(1, 0), led_by(4, 2, (4, 2, 3)), 0, id="reassigned"),
        pytest.param(led_by(1, 0), led_by(2, 1), 1, id="failed over"),
        pytest.param(led_by(1, 0), led_by(-1, 1), 1, id="offline"),
        pytest.param(led_by(1, 0), led_by(1, 2), 1, id="left and returned"),
        pytest.param(led_by(1, 0), led_by(1, 0, term=2), 1, id="a new term"),
    ],
)
def test_only_planned_changes_are_allowed(before: Leadership, after: Leadership, failures: int) -> None:
    assert len(list(failovers_between(before, after))) == failures
