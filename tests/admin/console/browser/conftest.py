"""A page of a writable console, and a topic and a group to look at."""

import json
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

import pytest

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic

if TYPE_CHECKING:
    from playwright.async_api import Page

NOON_MS = 1_735_732_800_000
"""2025-01-01 12:00 UTC."""


@pytest.fixture
async def page(target: Target) -> AsyncIterator[Page]:
    # Tests without a browser borrow the other fixtures, and their target does not install Playwright.
    from tests.admin.console.browser.chromium import console_page

    async with console_page(target, ConsoleOptions(writable=True)) as opened:
        yield opened


@pytest.fixture
async def orders(target: Target, name: str) -> str:
    """A topic with 60 records, one a minute from NOON_MS. Even numbers are in partition 0, odd in 1."""
    await create_topic(target, name, partitions=2, replication_factor=2, configs={"retention.ms": "-1"})
    records = [
        RecordDraft(
            json.dumps({"total": number, "status": "paid" if number % 20 else "failed"}).encode(),
            f"order-{number}".encode(),
            (("shop", b"north" if number < 4 else b"south"),),
            number % 2,
            NOON_MS + 60_000 * number,
        )
        for number in range(60)
    ]
    await produce_records(target, name, records)
    return name


@pytest.fixture
async def billing(target: Target, orders: str) -> str:
    """A group without members, with a lag of 20 in each partition of `orders`."""
    group = f"{orders}-billing"
    await commit_offsets(target, group, {(orders, 0): 10, (orders, 1): 10})
    return group
