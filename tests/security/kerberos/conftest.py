from collections.abc import Iterator

import pytest

from tests.security.kerberos.realm import Realm, running_realm
from tests.security.sasl.conftest import logged, start  # noqa: F401


@pytest.fixture(scope="module")
def realm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Realm]:
    """A running KDC, which this process and its children use."""
    with running_realm(tmp_path_factory.mktemp("realm")) as running, pytest.MonkeyPatch.context() as patch:
        for name, text in running.environment.items():
            patch.setenv(name, text)
        yield running
