"""How soon a silent broker is fenced, in virtual time."""

import pytest

from metadata.configs.keys import BROKER_KEYS
from tests.chaos.test_cluster_simulation import idle, in_a_child

pytestmark = pytest.mark.cluster


def fenced_after_a_session() -> list[int]:
    history = idle(controllers=3)
    history._machines[2].process.loop.pause()  # type: ignore[union-attr]
    history._run_for(BROKER_KEYS["broker.session.timeout.ms"].default / 1000 + 0.5)
    return [each.broker_id for each in history.image.brokers.values() if each.fenced]


def test_a_paused_broker_is_fenced_when_its_session_ends() -> None:
    assert in_a_child(fenced_after_a_session) == [2]
