"""The queries of `kraft sql` for Python programs and notebooks. See docs/sql.md."""

from __future__ import annotations

import asyncio
import os
import warnings
from collections.abc import Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TYPE_CHECKING

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.iceberg.sql import DEFAULT_WAIT, QueryResult, require_libraries, run_query
from kraft.admin.operations.target import Target

if TYPE_CHECKING:
    import pyarrow as pa

__all__ = ["OperationError", "QueryWarning", "query"]


class QueryWarning(UserWarning):
    """The result of a query may be incomplete."""


def query(
    text: str,
    servers: str | Mapping[str, object] | None = None,
    *,
    wait: float = DEFAULT_WAIT,
    allow_incomplete: bool = False,
    stable_only: bool = False,
) -> pa.Table:
    """Run one query over topics, and return its result. Raises OperationError, and issues QueryWarning.

    `servers` is "host:port,host:port", or a dictionary of client settings. The default is the variable
    KRAFT_BOOTSTRAP, or else "localhost:9092". `wait` is the time in seconds to wait for open transactions.
    With `allow_incomplete`, a result that is known to lack rows or values is returned, with a warning.
    With `stable_only`, the query reads each partition only up to its first open transaction.
    """
    require_libraries()
    from kraft.iceberg.results import with_unique_names

    if servers is None:
        servers = os.environ.get("KRAFT_BOOTSTRAP") or "localhost:9092"
    abandoned: Future[None] = Future()

    async def run() -> QueryResult:
        task = asyncio.current_task()
        assert task is not None
        asyncio.wrap_future(abandoned).add_done_callback(lambda _: task.cancel())
        async with Target(servers) as target:
            return await run_query(
                target, text, wait=wait, stable_only=stable_only, allow_incomplete=allow_incomplete
            )

    with ThreadPoolExecutor(1) as thread:  # a notebook's own thread runs an event loop already
        try:
            result = thread.submit(asyncio.run, run()).result()
        except KeyboardInterrupt:
            abandoned.set_result(None)
            raise
    for warning in result.warnings:
        warnings.warn(warning, QueryWarning, stacklevel=2)
    return with_unique_names(result.table)
