"""Random histories of the quorum, in which each node keeps the rules of `watched_driver`."""

import pytest

from chaos.quorum.simulation import QuorumHistory
from tests.example_counts import stride


@pytest.mark.parametrize("seed", range(0, 40, stride()))
def test_each_message_and_report_keeps_the_rules(seed: int) -> None:
    QuorumHistory(seed).run()
