"""Every principal gets the answers that Apache Kafka gave; see interop/security/matrix."""

import asyncio
from pathlib import Path

import pytest

from interop.security import servers
from interop.security.matrix import page, recording
from interop.security.matrix.deeds import DEEDS
from interop.security.matrix.probes import AFTERWARDS, PROBES
from interop.security.matrix.run import USERS, answers_of
from kafkawire.apis import APIS
from tests.forked_nodes import FORKS

pytestmark = [pytest.mark.quick, pytest.mark.xdist_group("permission matrix")]


@pytest.fixture(scope="module")
def answers(tmp_path_factory: pytest.TempPathFactory) -> recording.Answers:
    folder = tmp_path_factory.mktemp("matrix")

    async def ask() -> recording.Answers:
        async with servers.ours(folder, USERS, ["kraft-node"], FORKS.spawn) as server:
            return await answers_of(server)

    found = asyncio.run(ask())
    assert "Traceback" not in (folder / "node.log").read_text()
    return found


def test_every_request_has_a_row() -> None:
    assert {probe.key for probe in PROBES} == APIS.keys()


def test_every_deed_has_a_test() -> None:
    for deed in DEEDS:
        path, name = deed.test.split("::")
        assert f"def {name}(" in (Path(__file__).parents[1] / path).read_text(encoding="utf-8"), deed


def test_every_row_is_recorded_once() -> None:
    titles = [probe.title(version) for probe in (*PROBES, *AFTERWARDS) for version in probe.versions]
    assert titles == list(recording.read()[1]), "run python -m interop.security.matrix"


def test_the_answers_are_apache_kafkas(answers: recording.Answers) -> None:
    found = recording.differences(answers, recording.read()[1])
    assert not found, "\n".join(map(str, found))


def test_the_page_shows_the_answers(answers: recording.Answers) -> None:
    title, kafka = recording.read()
    fresh = page.generated("", title, answers, recording.differences(answers, kafka))
    _, tables = fresh.split("## Principals")
    assert page.PAGE.read_text(encoding="utf-8").endswith(tables), "run python -m interop.security.matrix"


def test_a_principal_that_gets_too_much_is_a_difference() -> None:
    _, kafka = recording.read()
    probe = "Fetch v12 by name"
    ours = {probe: {**kafka[probe], "writer-literal": kafka[probe]["reader-literal"]}}
    (found,) = recording.differences(ours, kafka)
    assert found.principals == ("writer-literal",)
