"""Completes names from the cluster that the typed command line chooses. A failure completes nothing."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

import typer

from cli.contexts.store import load_contexts
from cli.frame.connection import ConnectionOptions, choose_target
from cli.terminal.streams import current_terminal
from kafkawire.apis import ApiKey
from kraft.admin.operations.errors import FAILURES
from kraft.admin.operations.requests import ask_all
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics, is_internal
from kraft.process.name_lookups import run_with_lookups

_TIMEOUT: Final = 2.0
_PLAIN_WORD: Final = re.compile(r"[\w.][\w.@+/:,-]*")
"""A shell inserts a completion unquoted, and anybody can give a group any name."""


def complete_topics(ctx: typer.Context, incomplete: str) -> list[str]:
    """Names of topics. Internal topics appear once their first character is typed."""

    async def names(target: Target) -> list[str]:
        return [topic.name for topic in await fetch_topics(target) if incomplete or not is_internal(topic)]

    return live_names(ctx, names)


def complete_groups(ctx: typer.Context) -> list[str]:
    """Ids of groups."""
    return _group_ids(ctx, None)


def complete_queues(ctx: typer.Context) -> list[str]:
    """Ids of share groups."""
    return _group_ids(ctx, "share")


def _group_ids(ctx: typer.Context, group_type: str | None) -> list[str]:
    from kafkawire.protocol.groups.list_groups import ListGroupsRequest, ListGroupsResponse

    async def names(target: Target) -> list[str]:
        asked = await ask_all(target, ApiKey.LIST_GROUPS, ListGroupsRequest(), ListGroupsResponse)
        groups = (group for response in asked.responses.values() for group in response.groups)
        return [group.group_id for group in groups if group_type in (None, group.group_type.lower())]

    return live_names(ctx, names)


def complete_brokers(ctx: typer.Context) -> list[str]:
    """Ids of brokers."""

    async def names(target: Target) -> list[str]:
        return list(map(str, target.cluster.brokers))

    return live_names(ctx, names)


def complete_contexts() -> list[str]:
    """Names of contexts."""
    try:
        return load_contexts().names
    except FAILURES:
        return []


def live_names(ctx: typer.Context, names: Callable[[Target], Awaitable[Iterable[str]]]) -> list[str]:
    """Connect as the command would, and return the `names` that need no quotes in a shell."""

    async def fetch() -> Iterable[str]:
        typed = ConnectionOptions(*(ctx.params.get(field) for field in ConnectionOptions.__struct_fields__))
        options = typed.over(current_terminal().defaults)
        target, _ = choose_target(options)
        async with asyncio.timeout(options.timeout or _TIMEOUT), target:
            return await names(target)

    try:
        return sorted(set(filter(_PLAIN_WORD.fullmatch, run_with_lookups(fetch()))))
    except FAILURES:
        return []
