"""The work on an id is done once."""

import asyncio

import pytest

from coordinator.schemas.errors import RegistryError
from coordinator.schemas.values import Source
from kraft.server.broker.registry.jobs import perform
from kraft.server.broker.registry.parser import Parser


async def test_an_outcome_is_kept_within_a_limit_and_a_failure_is_not(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    jobs = []

    async def run_job(job: bytes) -> bytes:
        jobs.append(job)
        await asyncio.sleep(0)
        return perform(job)

    parser = Parser(run_job)
    texts = ['"int"', '"long"', '"float"', '"bytes"', '"null"']
    assert await asyncio.gather(*(parser.serialize(Source("AVRO", text)) for text in texts * 4)) == texts * 4
    assert len(jobs) == 5
    for _ in range(2):
        with pytest.raises(RegistryError):
            await parser.serialize(Source("AVRO", "{"))
    assert len(jobs) == 7

    monkeypatch.setattr("kraft.server.broker.registry.outcomes.MAX_BYTES", 600)  # room for two outcomes
    for text, count in (('"int"', 7), ('"string"', 8), ('"int"', 8), ('"long"', 9)):
        assert (await parser.serialize(Source("AVRO", text)), len(jobs)) == (text, count)
