"""The one Django project of the test's process, and a client of its cluster."""

from collections.abc import Iterator

import pytest
from django.core.management import call_command

import kraft.sync
from tests.sdk.django.projects import Project


@pytest.fixture(scope="session")
def project(kraft_bootstrap: str, tmp_path_factory: pytest.TempPathFactory) -> Project:
    project = Project(kraft_bootstrap, tmp_path_factory.mktemp("django"))
    call_command("migrate", verbosity=0)
    return project


@pytest.fixture(scope="module", params=[(), ("--time-limit=1h",)], ids=["threads", "time-limit"])
def mode_flags(request: pytest.FixtureRequest, project: Project) -> Iterator[tuple[str, ...]]:
    """A worker's flags in each mode. The tests of a module run mode by mode."""
    yield request.param
    project.rows.filter(finished_at=None).update(status="FAILED")  # the next mode's workers skip them


@pytest.fixture
def mode(project: Project, mode_flags: tuple[str, ...], monkeypatch: pytest.MonkeyPatch) -> None:
    """Runs a test with and without a time limit, which must change nothing else."""
    monkeypatch.setattr(project, "mode", mode_flags)


@pytest.fixture(scope="module")
def k(project: Project) -> Iterator[kraft.sync.Client]:
    with kraft.sync.connect(project.bootstrap) as client:
        yield client
