"""Calls that read a whole topic do not wait for ever for records that no broker delivers."""

from typing import Any

import pytest

import kraft
from kafkawire.records import build_batch


@pytest.mark.parametrize("call", ["values", "table"])
async def test_a_read_without_progress_raises(fake: Any, call: str) -> None:
    log = fake.partitions[0]
    log.batches = [build_batch([(0, b"k", b"a")])]
    log.end = 2
    async with kraft.connect(fake.bootstrap, request_timeout_ms=1000, fetch_max_wait_ms=20) as k:
        with pytest.raises(kraft.UnreachableError):
            await getattr(k.topic("t"), call)()
