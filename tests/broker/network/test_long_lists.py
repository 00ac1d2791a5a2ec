"""Long lists are answered a few items at a time."""

import asyncio

import pytest

from kraft.server.broker.handlers.long_lists import AT_ONCE, process_each
from tests.background import running


class Client:
    """Waits for the response until it is `closed`."""

    closed = False


async def test_others_are_served_while_a_long_list_is_answered() -> None:
    passes = 0
    seen: dict[int, int] = {}

    async def count_passes() -> None:
        nonlocal passes
        while True:
            passes += 1
            await asyncio.sleep(0)

    async def double(number: int) -> int:
        seen[passes] = seen.get(passes, 0) + 1
        return 2 * number

    async with running(count_passes()):
        assert await process_each(range(1000), double) == [2 * number for number in range(1000)]
    assert max(seen.values()) <= AT_ONCE


async def test_nobody_works_for_a_client_that_has_left() -> None:
    client = Client()
    done = 0

    async def leave(_: int) -> None:
        nonlocal done
        done += 1
        client.closed = True

    with pytest.raises(asyncio.CancelledError):
        await process_each(range(1000), leave, client)
    assert done == AT_ONCE


async def test_long_ids_are_answered_one_at_a_time() -> None:
    client = Client()
    done = []

    async def leave(group_id: str) -> None:
        done.append(group_id[0])
        client.closed = True

    with pytest.raises(asyncio.CancelledError):
        await process_each(["a" * 30_000, "b" * 30_000], leave, client)
    assert done == ["a"]
