"""Sends the calls of `kafkawire.private.mirrors`. Every failure is an OperationError."""

import asyncio
from collections.abc import Callable, Sequence

from kafkawire.private.call import Nothing, PrivateCall
from kafkawire.private.mirrors import LIST_MIRRORS, MAX_TOPICS_PER_CALL, MirrorListing, MirrorTopics
from kraft.admin.operations.errors import FailureKind, OperationError, translated
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.requests import BrokerResponses, repeat_until
from kraft.admin.operations.target import Target


async def ask[A, R](
    target: Target,
    call: PrivateCall[A, R],
    argument: A,
    broker_id: int | None = None,
    timeout: float | None = None,
) -> R:
    """Make a call through the broker `broker_id`, or through any broker."""
    return await ask_private(
        target,
        call,
        argument,
        subject="mirrors",
        otherwise="Run the command on the destination cluster.",
        broker_id=broker_id,
        timeout=timeout,
    )


async def ask_each[A, R](
    target: Target, call: PrivateCall[A, R], argument: A, timeout: float | None = None
) -> BrokerResponses[R]:
    """Make a call at each live broker, concurrently."""
    asked = BrokerResponses[R]({}, {})

    async def ask_one(broker_id: int) -> None:
        try:
            asked.responses[broker_id] = await ask(target, call, argument, broker_id, timeout)
        except OperationError as error:
            asked.failures[broker_id] = error

    with translated():
        await target.cluster.metadata(())
    await asyncio.gather(*map(ask_one, sorted(target.cluster.brokers)))
    return asked


async def change_topics(
    target: Target, call: PrivateCall[MirrorTopics, Nothing], name: str, topics: Sequence[str]
) -> None:
    """Make a call for any number of topics."""
    for first in range(0, len(topics), MAX_TOPICS_PER_CALL):
        await ask(target, call, MirrorTopics(name, tuple(topics[first : first + MAX_TOPICS_PER_CALL])))


async def wait_until_listed(
    target: Target, shows: Callable[[MirrorListing], bool], change: str
) -> MirrorListing:
    """Wait until the listing of each live broker `shows` a change. `change` names the change in the error."""

    def is_everywhere(asked: BrokerResponses[MirrorListing]) -> bool:
        return bool(asked.responses) and not asked.failures and all(map(shows, asked.responses.values()))

    asked = await repeat_until(
        lambda: ask_each(target, LIST_MIRRORS, Nothing(), target.broker_timeout),
        is_everywhere,
        target.timeout,
    )
    if not is_everywhere(asked):
        reason = ": ".join((f"{change} is stored, but not in effect on every broker yet", *asked.gaps[:1]))
        raise OperationError(FailureKind.UNAVAILABLE, reason, "See `kraft doctor` and `kraft mirrors list`.")
    return next(iter(asked.responses.values()))
