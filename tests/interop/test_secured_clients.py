"""The Python clients connect with TLS, mutual TLS and each SASL mechanism; see interop/security/clients."""

import asyncio
from collections.abc import Mapping

import pytest

from interop.execution import Outcome, Report
from interop.security import servers
from interop.security.clients import page, run
from interop.security.clients.rows import MODES, ROWS
from tests.forked_nodes import FORKS

pytestmark = [pytest.mark.xdist_group("secured clients")]

PYTHON = [row for row in ROWS if row.client is None]


@pytest.fixture(scope="module")
def reports(tmp_path_factory: pytest.TempPathFactory) -> Mapping[str, Report]:
    folder = tmp_path_factory.mktemp("clients")

    async def run_all() -> list[Report]:
        async with servers.ours(folder, (), ["kraft-node"], FORKS.spawn) as server:
            await run.prepare(server, PYTHON)
            return await asyncio.gather(*(run.run(server, row) for row in PYTHON))

    found = asyncio.run(run_all())
    assert "Traceback" not in (folder / "node.log").read_text()
    return {report.client: report for report in found}


@pytest.mark.parametrize("client", [row.name for row in PYTHON])
def test_a_client_passes_every_step_on_every_listener(reports: Mapping[str, Report], client: str) -> None:
    assert run.failures(reports[client]) == []
    assert all(page.cell(mode, reports[client]).startswith("yes") for mode in MODES)


@pytest.mark.parametrize(
    ("step", "found"),
    [
        ("PLAIN wrong credentials", Outcome("ok")),
        ("PLAIN wrong credentials", Outcome("missing")),
        ("PLAIN refused topic", Outcome("ok")),
        ("PLAIN refused topic", Outcome("failed", "timed out")),
        ("PLAIN produce", Outcome("TOPIC_AUTHORIZATION_FAILED")),
    ],
)
def test_a_step_with_another_outcome_fails(step: str, found: Outcome) -> None:
    assert not run.passes(step, found)
