from collections.abc import Iterator

import pytest

from tests.containers.compose.projects import Project, project_in
from tests.containers.engines import Engine


@pytest.fixture
def project(engine: Engine) -> Iterator[Project]:
    with project_in(engine) as made:
        yield made
