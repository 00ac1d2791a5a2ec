"""Sets and removes the replication throttles of a reassignment (KIP-73).

A topic lists its throttled replicas as `partition:broker`, and a broker has a rate. A list of `*` is an
operator's lasting choice, and is kept.
"""

from collections.abc import Collection, Sequence
from typing import Final

import msgspec

from kafkawire.shell_words import shell_safe
from kraft.admin.operations.configs.changes import HIDDEN, RATE_KEYS, alter_configs
from kraft.admin.operations.configs.reading import ConfigScope, describe_configs
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.reassignment.status import PartitionMove, ongoing_moves
from kraft.admin.operations.target import Target

LIST_KEYS: Final = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")
_Lists = dict[tuple[str, str], set[str]]
"""Entries by topic and key."""


class ActiveThrottles(msgspec.Struct, frozen=True):
    """The topics with throttled replicas, and each broker's bytes a second; None for a hidden rate."""

    topics: tuple[str, ...]
    rates: dict[int, int | None]


async def describe_throttles(target: Target) -> ActiveThrottles:
    """The throttles that are set."""
    return ActiveThrottles(tuple(sorted({topic for topic, _ in await _lists(target)})), await _rates(target))


async def throttle_moves(target: Target, moves: Sequence[PartitionMove], rate: int) -> None:
    """Limit each broker of the moves to `rate` bytes a second, sent and received."""
    before = await _lists(target)
    await _brokers_to_throttle(target, moves, _listed_brokers(before))
    after = {topic_and_key: set(entries) for topic_and_key, entries in before.items()}
    copying = [move for move in moves if move.adding]
    for move in copying:
        for key, brokers in zip(LIST_KEYS, (move.before, move.adding), strict=True):
            entries = after.setdefault((move.topic, key), set())
            if "*" not in entries:
                entries.update(f"{move.partition}:{broker}" for broker in brokers)
    await _write_lists(target, before, after)
    await _write_rates(target, _copying_brokers(target, moves), str(rate))


async def throttle_warnings(target: Target, moves: Sequence[PartitionMove]) -> list[str]:
    """The lasting effects of a throttle for `moves`, each with the command that undoes the effect.

    Raises OperationError where `throttle_moves` would.
    """
    listed = _listed_brokers(await _lists(target))
    brokers = await _brokers_to_throttle(target, moves, listed)
    return [
        shell_safe(
            t"broker {broker} will keep the rate, because a topic throttles all replicas; "
            t"after the move, run `kraft configs unset --broker {broker} {RATE_KEYS}`"
        )
        for broker in brokers
        if "*" in listed
    ]


async def _brokers_to_throttle(
    target: Target, moves: Sequence[PartitionMove], listed: Collection[str]
) -> list[str]:
    """The brokers that get their first rate. Raises OperationError for a rate that an operator has set."""
    copying = _copying_brokers(target, moves)
    brokers = []
    for broker in (await describe_configs(target, ConfigScope.BROKER, keys=RATE_KEYS)).resources:
        if int(broker.name) not in copying or broker.name in listed:  # an earlier move has set its rate
            continue
        if own := broker.values(ConfigScope.BROKER):
            rates = ", ".join(f"{key}={text or HIDDEN}" for key, text in own.items())
            reason = f"the throttle would replace the rate of broker {broker.name}, which has {rates}"
            advice = shell_safe(t"First run `kraft configs unset --broker {broker.name} {list(own)}`.")
            raise OperationError(FailureKind.CONFLICT, reason, advice)
        brokers.append(broker.name)
    return brokers


async def release_throttles(target: Target, topics: Collection[str] = ()) -> bool:
    """Unthrottle partitions that are not moving, in `topics` or all topics. Returns whether anything changed.

    A broker keeps its rate while any topic lists the broker.
    With `topics`, only brokers that those topics have listed lose their rate.
    """
    before = await _lists(target)
    moving = {(move.topic, str(move.partition)) for move in await ongoing_moves(target)}
    after = before.copy()
    for (topic, key), entries in before.items():
        if not topics or topic in topics:
            after[topic, key] = {
                entry for entry in entries if entry == "*" or (topic, entry.partition(":")[0]) in moving
            }
    listed = _listed_brokers(after)
    formerly = _listed_brokers(before)
    unused = [broker for broker in await _rates(target) if listed.isdisjoint({"*", str(broker)})]
    if topics:
        unused = [broker for broker in unused if str(broker) in formerly]
    await _write_rates(target, unused, None)
    await _write_lists(target, before, after)
    return before != after or bool(unused)


def _copying_brokers(target: Target, moves: Sequence[PartitionMove]) -> set[int]:
    involved = {broker for move in moves if move.adding for broker in move.before + move.after}
    return target.cluster.brokers.keys() & involved


def _listed_brokers(lists: _Lists) -> set[str]:
    return {entry.rpartition(":")[2] for entries in lists.values() for entry in entries}


async def _lists(target: Target) -> _Lists:
    topics = (await describe_configs(target, ConfigScope.TOPIC, keys=LIST_KEYS)).resources
    return {
        (topic.name, key): set(text.replace(" ", "").split(","))
        for topic in topics
        for key, text in topic.values().items()
        if text
    }


async def _rates(target: Target) -> dict[int, int | None]:
    brokers = (await describe_configs(target, ConfigScope.BROKER, keys=RATE_KEYS)).resources
    return {
        int(broker.name): min((int(text) for text in own.values() if text), default=None)
        for broker in brokers
        if (own := broker.values(ConfigScope.BROKER))
    }


async def _write_lists(target: Target, before: _Lists, after: _Lists) -> None:
    values: dict[str, dict[str, str | None]] = {}
    for (topic, key), entries in after.items():
        if entries != before.get((topic, key)):
            values.setdefault(topic, {})[key] = ",".join(sorted(entries)) or None
    await alter_configs(target, ConfigScope.TOPIC, values)


async def _write_rates(target: Target, brokers: Collection[int], rate: str | None) -> None:
    values: dict[str, str | None] = dict.fromkeys(RATE_KEYS, rate)
    await alter_configs(target, ConfigScope.BROKER, {str(broker): values for broker in sorted(brokers)})
