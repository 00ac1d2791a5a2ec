"""The rule for brokers that share a machine: a partition has at most one replica on each machine.

`kraft-node run --processes N` runs N brokers. Their machine has the id of the first broker. Every other
broker is a machine by itself. A replica may move between two brokers of a machine. The partition then lists
both brokers, but never has both in its target or in its ISR (`replica_moves.py`).
"""

from collections.abc import Iterable, Mapping

from metadata.image import BrokerImage

Registered = Mapping[int, BrokerImage]


def machine_of(brokers: Registered, broker_id: int) -> int:
    """The machine of a broker. An unregistered broker counts as a machine by itself."""
    broker = brokers.get(broker_id)
    return broker_id if broker is None else broker.machine


def machines_of(brokers: Registered, broker_ids: Iterable[int]) -> set[int]:
    """The machines of these brokers."""
    return {machine_of(brokers, broker_id) for broker_id in broker_ids}


def count_machines(brokers: Iterable[BrokerImage]) -> int:
    """The highest replication factor that these brokers allow."""
    return len({broker.machine for broker in brokers})


def on_one_machine(brokers: Registered, replicas: Iterable[int]) -> tuple[int, int] | None:
    """Two of the `replicas` that break the rule, or None."""
    first_on: dict[int, int] = {}
    for broker_id in replicas:
        if (first := first_on.setdefault(machine_of(brokers, broker_id), broker_id)) != broker_id:
            return first, broker_id
    return None
