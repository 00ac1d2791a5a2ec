"""The configs that a copy takes from its source."""

from __future__ import annotations

import pytest

from kraft.server.broker.mirrors.topic_configs import SourceConfig, plan_configs
from metadata.configs.keys import ConfigLayers


@pytest.mark.parametrize(
    ("name", "broker_key", "safe", "risky"),
    [
        ("flush.messages", "log.flush.interval.messages", "1", str(2**63 - 1)),
        ("flush.ms", "log.flush.interval.ms", "100", "1000"),
        ("unclean.leader.election.enable", "unclean.leader.election.enable", "false", "true"),
    ],
)
def test_a_default_of_the_source_never_weakens_durability(name, broker_key, safe, risky):
    def changes(theirs, ours, is_own=False):
        layers = ConfigLayers(static={broker_key: ours})
        return plan_configs([SourceConfig(name, theirs, is_own)], layers).changes

    assert changes(theirs=risky, ours=safe) == {}
    assert changes(theirs=safe, ours=risky) == {name: safe}
    assert changes(theirs=risky, ours=safe, is_own=True) == {name: risky}
