"""Python clients, and kcat where it is installed, walk through every step of interop/README.md.

The clients run concurrently against one node. Each step of each client is a separate test.
"""

import asyncio
import shutil
from collections.abc import Mapping

import pytest

from interop.clients import Client, every_client, prepare
from interop.execution import Report, run
from interop.judgement import expected, known_differences
from interop.recording import KAFKA, Recording
from interop.steps import EXPECTED, UNSUPPORTED
from interop.targets import Target, Unavailable

pytestmark = [pytest.mark.xdist_group("interop")]

CLIENTS = [
    name
    for name, client in every_client().items()
    if not client.install and all(map(shutil.which, client.needs))
]
"""Clients that need no downloads, and whose programs are installed."""


@pytest.fixture(scope="session")
def walks(bootstrap: str) -> Mapping[str, Report | Unavailable]:
    """Each client's report, or the reason why the client cannot run."""
    target = Target("one node", bootstrap, 1)

    async def one(client: Client) -> Report | Unavailable:
        try:
            await asyncio.to_thread(prepare, client)
        except Unavailable as reason:
            return reason
        return await run(client, target)

    async def every_one() -> list[Report | Unavailable]:
        return await asyncio.gather(*(one(every_client()[name]) for name in CLIENTS))

    return dict(zip(CLIENTS, asyncio.run(every_one()), strict=True))


@pytest.fixture
def report(walks: Mapping[str, Report | Unavailable], client: str) -> Report:
    """The client's report. Skips the test if the installed program is too old."""
    if isinstance(walk := walks[client], Unavailable):
        pytest.skip(str(walk))
    return walk


@pytest.mark.parametrize("client", CLIENTS)
def test_the_walk_ends_well(report: Report) -> None:
    assert report.trouble == "", report.stderr[-2000:]
    assert report.version


@pytest.mark.parametrize("step", EXPECTED)
@pytest.mark.parametrize("client", CLIENTS)
def test_a_step_has_the_same_outcome_as_on_apache_kafka(report: Report, client: str, step: str) -> None:
    found = report.outcome(step)
    kafka = Recording.read(KAFKA).outcomes(client)
    wanted = expected(step, kafka)
    known = [each for each in known_differences() if each.covers(client, step, found.outcome, wanted)]
    if found.outcome == UNSUPPORTED and kafka is None:
        return
    assert found.outcome == wanted or known, found.detail
