"""Connection limits of single listeners and addresses, and the creation rate."""

from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.network.connection_quota import ConfiguredQuotas, ConnectionCounts
from metadata.image import MetadataImage
from metadata.records import ConfigRecord, ConfigResourceType
from metadata.replay import replay


def test_a_listener_has_its_own_limit_which_changes_while_running() -> None:
    key = "listener.name.out.side-1.max.connections"
    image = MetadataImage()
    quotas = ConfiguredQuotas(BrokerConfiguration(1, {key: "1", "max.connections": "5"}), lambda: image)
    counts = ConnectionCounts()
    assert counts.add("OUT.SIDE-1", "::1", quotas("OUT.SIDE-1"))
    assert [counts.room(name, quotas(name), 0) for name in ("OUT.SIDE-1", "INSIDE")] == [0, 4]
    image = replay(image, [ConfigRecord(ConfigResourceType.BROKER, "1", key, "3")], 0)
    assert counts.room("OUT.SIDE-1", quotas("OUT.SIDE-1"), 0) == 2


def test_an_address_has_its_own_limit() -> None:
    static = {"max.connections.per.ip": "0", "max.connections.per.ip.overrides": "[::1]:1, 127.0.0.2:9"}
    quota = ConfiguredQuotas(BrokerConfiguration(1, static), MetadataImage)("A")
    counts = ConnectionCounts()
    assert [counts.add("A", address, quota) for address in ("::1", "::1", "127.0.0.1")] == [
        True,
        False,
        False,
    ]


def test_closed_connections_count_against_the_rate_for_a_second() -> None:
    static = {"max.connection.creation.rate": "1"}
    quota = ConfiguredQuotas(BrokerConfiguration(1, static), MetadataImage)("A")
    counts = ConnectionCounts()
    assert counts.room("A", quota, 0) == 1
    counts.add("A", "::1", quota)
    counts.remove("A", "::1")
    assert [counts.room("B", quota, now) for now in (0.9, 1)] == [0, 1]
