"""A client's default address, and the redirection of a module's client to a test's cluster."""

import asyncio
from dataclasses import dataclass

import pytest

import kraft
from kraft.launch.children import reserve_port


@dataclass
class Order:
    item: str


def test_the_environment_gives_only_a_missing_address(monkeypatch: pytest.MonkeyPatch) -> None:
    def address(*source: object, **keywords: object) -> str:
        return kraft.connect(*source, **keywords).runtime.settings["bootstrap_servers"]  # never opened

    monkeypatch.delenv("KRAFT_BOOTSTRAP", raising=False)
    assert address() == "localhost:9092"
    monkeypatch.setenv("KRAFT_BOOTSTRAP", "a:1,b")
    assert address() == address({"linger.ms": 1}) == "a:1,b:9092"
    assert (
        address("c:1") == address(bootstrap_servers="c:1") == address({"bootstrap.servers": "c:1"}) == "c:1"
    )
    for empty in ({"bootstrap_servers": ""}, ""):
        with pytest.raises(kraft.SettingsError, match="is missing"):
            address(empty)


@pytest.mark.cluster
@pytest.mark.kafka(brokers=1)
@pytest.mark.parametrize("sdk", [kraft, kraft.sync], ids=["async", "sync"])
def test_a_modules_client_follows_the_fixture(kafka: kraft.testing.Cluster, sdk) -> None:
    production = f"127.0.0.1:{reserve_port()}"
    k = sdk.connect(production, lazy=True, security_protocol="SSL")
    orders = k.topic("orders", value=kraft.SchemaRegistry().avro(Order))
    run = asyncio.run if sdk is kraft else lambda result: result
    for item in ("tea", "milk"):
        kafka.reset()
        with kafka.redirect(k):
            for _ in range(2):
                run(orders.send(Order(item)))
        assert kafka.values("orders", value=kraft.SchemaRegistry().avro(Order)) == [Order(item)] * 2
    assert not run(k.health(1))
    run(k.close())
    with pytest.raises(kraft.UsageError, match="lazy=True"), kafka.redirect(kraft.connect(production)):
        pass
