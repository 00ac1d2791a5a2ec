"""Processes the groups or ids of a request a few at a time, so that other clients are served meanwhile."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, TypeVar

from kraft.broker.network.turns import Client

T = TypeVar("T")
R = TypeVar("R")

AT_ONCE: Final = 20
"""Items that are worked on in one pass of the event loop."""


async def answer_each(
    items: Sequence[T], answer: Callable[[T], Awaitable[R]], client: Client | None = None
) -> list[R]:
    """Compute the result of each item, in order. The work is cancelled when the client disconnects."""
    answers: list[R] = []
    for start in range(0, len(items), AT_ONCE):
        if client is not None and client.closed:
            raise asyncio.CancelledError
        answers += await asyncio.gather(*map(answer, items[start : start + AT_ONCE]))
    return answers
