"""Decides whether a broker founds a cluster, joins one, waits or stops. Changes nothing.

A new broker founds no cluster while the disks of absent brokers may hold one. It can know those brokers only
as long as ZooKeeper keeps its data, so brokers of two clusters may still meet. Then one cluster prevails, and
the brokers of the other stop. A cluster with records prevails over an empty one. Otherwise the cluster that
has served for longer prevails, so that a broker that starts on a foreign volume stops nobody.
"""

from collections.abc import Callable, Iterable, Sequence
from math import inf
from typing import Final

import msgspec
from msgspec.structs import replace

from kraft.server.config import Address

FIRST_GENERATED_ID: Final = 1001
"""As in Kafka, one above `reserved.broker.max.id`."""


class Seat(msgspec.Struct, frozen=True):
    """A broker's place in a cluster.

    `origin` is random, and tells clusters apart even if the file gives them one id. It is also the secret of
    nodes whose file has no other proof, so no message may show it.

    `others` are addresses of further brokers. A broker that is not the founder always has some, because a
    controller that names no other would create a quorum of its own.
    """

    origin: str
    cluster_id: str
    node_id: int
    is_founder: bool = True
    others: tuple[Address, ...] = ()


class Broker(msgspec.Struct, frozen=True):
    """A broker that runs. It is new while it has no `seat`. `alone_because` is set if no other may run.

    `serves_since` is a time of the wall clock, and None while the broker waits. Brokers of 0.20.0 never yield
    to a broker that comes later, and the defaults say so.
    """

    address: Address
    node_id: int | None
    seat: Seat | None = None
    alone_because: str = ""
    has_records: bool = True
    serves_since: float | None = 0.0
    for_tools: Address | None = None
    """The advertised address of a PLAINTEXT listener, for `kafka-topics --zookeeper`."""


class Roll(msgspec.Struct, frozen=True):
    """The brokers that have ever had a seat in the latest cluster."""

    origin: str = ""
    node_ids: frozenset[int] = frozenset()


class Wait(msgspec.Struct, frozen=True):
    """No seat yet. A conflict ends only if the other broker is dead, and its session expires."""

    reason: str
    is_conflict: bool = False


def seat_of(
    own: Broker, others: Sequence[Broker], roll: Roll, draft: Seat | None, responds: Callable[[Address], bool]
) -> Seat | Wait:
    """The seat of `own`. `draft` has the ids of the cluster that it would found; None if it must not."""
    origin = _prevailing([own, *others])
    rivals = [broker for broker in others if broker.seat is not None and broker.seat.origin != origin]
    fellows = [broker for broker in others if broker.seat is not None and broker.seat.origin == origin]
    if conflict := _conflict(own, fellows):
        return Wait(conflict, is_conflict=True)
    serving = [broker for broker in rivals if broker.serves_since is not None]
    if serving and own.serves_since is None:
        return Wait(f"broker {serving[0].node_id} belongs to another cluster, and has yet to stop")
    seated = [(broker.seat, broker.address) for broker in fellows if broker.seat is not None]
    addresses = tuple(sorted(address for _, address in seated))
    if own.seat is not None:
        return replace(own.seat, others=addresses or own.seat.others)
    if seated:
        if not any(map(responds, addresses)):  # sessions outlive their brokers by some seconds
            return Wait(f"no broker responds at {', '.join(map(str, addresses))}. Check the network")
        taken = (FIRST_GENERATED_ID - 1, *roll.node_ids, *(broker.node_id or 0 for broker in others))
        node_id = max(taken) + 1 if own.node_id is None else own.node_id
        return replace(seated[0][0], node_id=node_id, is_founder=False, others=addresses)
    if draft is None:
        return Wait("another broker on this machine has yet to create the cluster")
    if absent := _absent(roll, [own, *others]):
        return Wait(
            f"the cluster's data may be on the brokers {', '.join(map(str, absent))}, which do not run. "
            "Start them. For a new cluster, remove ZooKeeper's data too"
        )
    return replace(draft, node_id=FIRST_GENERATED_ID if own.node_id is None else own.node_id)


def _prevailing(brokers: Sequence[Broker]) -> str | None:
    """The origin of the cluster that may run. None if no broker has a seat."""

    def rank(origin: str) -> tuple[bool, float, str]:
        members = [broker for broker in brokers if broker.seat is not None and broker.seat.origin == origin]
        since = min(inf if broker.serves_since is None else broker.serves_since for broker in members)
        return any(broker.has_records for broker in members), -since, origin

    return max({broker.seat.origin for broker in brokers if broker.seat is not None}, key=rank, default=None)


def has_rival(own: Broker, others: Iterable[Broker]) -> bool:
    """Whether `own` has a seat, and another broker has one in another cluster."""
    origins = {broker.seat.origin for broker in (own, *others) if broker.seat is not None}
    return own.seat is not None and len(origins) > 1


def with_seat(roll: Roll, own: Broker, seat: Seat, others: Sequence[Broker]) -> Roll:
    """The roll after `own` has got its seat. A new broker without an id replaces an absent one."""
    node_ids = roll.node_ids if roll.origin == seat.origin else frozenset()
    if own.node_id is None:
        absent = node_ids - {broker.node_id for broker in others}
        node_ids -= set(sorted(node_id for node_id in absent if node_id >= FIRST_GENERATED_ID)[:1])
    return Roll(seat.origin, node_ids | {seat.node_id})


def _conflict(own: Broker, seated: Sequence[Broker]) -> str | None:
    for other in seated:
        assert other.seat is not None
        name = f"broker {other.seat.node_id}"
        if own.alone_because:
            return f"{name} runs too, and this broker {own.alone_because}"
        if other.alone_because:
            return f"{name} {other.alone_because}"
        if own.seat is not None and own.seat.origin != other.seat.origin:
            remedy = (
                "Remove the volumes of one" if own.has_records else "Remove this volume, which has no records"
            )
            return f"{name} belongs to another cluster than this broker's volume. {remedy}"
        if own.node_id == other.seat.node_id:
            return f"{name} runs already, at {other.address}. Give each broker its own KAFKA_BROKER_ID"
    return None


def _absent(roll: Roll, new: Sequence[Broker]) -> list[int]:
    """The brokers of the roll that have not come back with an empty disk.

    A generated id is lost with the disk, so each new broker without an id counts for one such id.
    """
    absent = sorted(roll.node_ids - {broker.node_id for broker in new})
    generated = [node_id for node_id in absent if node_id >= FIRST_GENERATED_ID]
    replaced = generated[: sum(broker.node_id is None for broker in new)]
    return [node_id for node_id in absent if node_id not in replaced]
