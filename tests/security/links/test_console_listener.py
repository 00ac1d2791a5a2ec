"""Which of the brokers' listeners a node's console uses."""

from pathlib import Path

import pytest

from kraft.server.gateway.broker_listener import ListenerChoice
from kraft.server.security.tls.node_tls import NodeTls
from tests.security.sasl.logins import node_config


@pytest.mark.parametrize(("outside", "chosen"), [("SASL_SSL", "OUTSIDE"), ("SSL", "INSIDE")])
def test_a_plain_controller_is_no_way_around_the_brokers_login(
    tmp_path: Path, outside: str, chosen: str
) -> None:
    """Kafka's usual layout: a firewall guards the plain listener, and a controller's file has no security."""
    unset = ("listeners", "sasl.enabled.mechanisms", "listener.name.login.plain.sasl.jaas.config")
    config = node_config(tmp_path, {"process.roles": "controller", **dict.fromkeys(unset)})
    assert not config.needs_login
    choice = ListenerChoice(config, NodeTls(config))
    assert choice.choose({"INSIDE": "PLAINTEXT", "OUTSIDE": outside}).name == chosen
