"""Shared test setup: Hypothesis profiles, fixed seeds, a clean environment, and cheap garbage collection."""

import gc
import os
import random
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from kraft.system import IS_LINUX, children
from tests.example_counts import SUITE_EXAMPLES
from tests.forked_nodes import FORKS

pytest_plugins = ["tests.targets"]
pytest.register_assert_rewrite("tests.logstore.recovery.answers", "tests.quorum.watched_driver")

settings.register_profile(
    "random",
    max_examples=SUITE_EXAMPLES,
    derandomize=False,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.register_profile("thorough", settings.get_profile("random"), max_examples=2000)
settings.register_profile("suite", settings.get_profile("random"), derandomize=True, database=None)
settings.register_profile("quick", settings.get_profile("suite"), max_examples=SUITE_EXAMPLES // 5)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "suite"))

if settings().derandomize:
    # Hypothesis also draws constants from the source of all modules that are imported at the time. The
    # examples would depend on the tests that a worker has run before, and on any edit of the product.
    providers._get_local_constants = lambda: providers._local_constants


@pytest.fixture(autouse=True)
def fixed_seed(request: pytest.FixtureRequest) -> None:
    """The module `random` gives a test the same numbers in each run, unless the profile allows chance."""
    if settings().derandomize:
        random.seed(request.node.nodeid)


@pytest.fixture(autouse=True)
def no_settings_from_outside(monkeypatch: pytest.MonkeyPatch) -> None:
    """A developer's KRAFT_… variables must not configure the nodes that tests start."""
    for name in [name for name in os.environ if name.startswith(("KRAFT_", "KAFKA_"))]:
        monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def no_logs_of_earlier_tests(request: pytest.FixtureRequest) -> None:
    """asyncio logs a dropped future when it is collected, so a test that reads the log collects first."""
    if "caplog" in request.fixturenames:
        gc.collect()


@pytest.fixture(autouse=True, scope="module")
def no_walk_through_earlier_modules() -> None:
    """Spare a module's garbage collections the objects that earlier modules keep."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True, scope="module")
def folders_to_delete(request: pytest.FixtureRequest) -> Iterator[list[Path]]:
    """Delete the tests' folders after the module's other fixtures have ended, unless a test has failed.

    By default, pytest ends a later run by deleting them, which leaves the cores idle for a minute on a slow
    disk. Its `tmp_path_retention_policy` would delete a folder while a fixture's node still runs there.
    """
    folders: list[Path] = []
    yield folders
    if not request.session.testsfailed:
        for folder in folders:
            shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture
def tmp_path(tmp_path: Path, folders_to_delete: list[Path]) -> Path:
    folders_to_delete.append(tmp_path)
    return tmp_path


@pytest.fixture(scope="session")
def apache_kafka(tmp_path_factory: pytest.TempPathFactory):
    """Apache Kafka, for tests with the `apache` marker; see `tests.sdk.servers`."""
    from tests.sdk.servers.apache import ApacheKafka, running_kafka
    from tests.sdk.servers.entering import shared

    yield from shared("kafka", ApacheKafka, running_kafka, tmp_path_factory)


@pytest.fixture(scope="session")
def apache_bootstrap(apache_kafka) -> str:
    return apache_kafka.addresses["PLAINTEXT"]


@pytest.fixture(scope="session")
def registry_url(tmp_path_factory: pytest.TempPathFactory):
    """The address of a schema registry, for tests with the `apache` marker."""
    from tests.sdk.servers.entering import shared
    from tests.sdk.servers.registry import running_registry

    yield from shared("registry", str, running_registry, tmp_path_factory)


def pytest_configure(config: pytest.Config) -> None:
    """Collect garbage rarely, and raise the limit of open files for nodes in this process, as a node does.

    A node's default secret and data go to a folder of this run, and never to the developer's home.
    """
    state = tempfile.TemporaryDirectory(prefix="kraft-state-")
    config.add_cleanup(state.cleanup)
    os.environ["XDG_STATE_HOME"] = state.name
    gc.set_threshold(20_000, 10, 50)
    children.raise_file_limit()


def pytest_itemcollected(item: pytest.Item) -> None:
    if not IS_LINUX and item.get_closest_marker("linux"):
        item.add_marker(pytest.mark.skip(reason="needs Linux"))


def pytest_unconfigure() -> None:
    FORKS.close()
