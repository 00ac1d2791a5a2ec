"""The pytest plugin: the fixture and marker `kafka`, both also named `kraft_cluster`, and `kafka_session`.

Every pytest run in an environment with this package loads the plugin. So the plugin imports the kit only when
a fixture is used. A project that uses the name `kafka` itself keeps that name.
"""

from __future__ import annotations

import os
import re
from collections.abc import Generator, Iterator
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

import pytest

if TYPE_CHECKING:
    from pluggy import Result

    from kraft.testing.real.cluster import ProcessCluster
    from kraft.testing.real.pool import ClusterPool

_MARKERS: Final = ("kafka", "kraft_cluster")
_KEYWORDS: Final = ("brokers", "controllers", "config", "host", "secure", "kafka_timings")
_HELP: Final = (
    "(brokers=3, controllers=1, config=None, host='127.0.0.1', secure=False, kafka_timings=False): "
    "the cluster of kraft-node's fixture"
)
_CLUSTER_ATTRIBUTE: Final = "_kraft_cluster"
"""The attribute of a test item that holds its cluster. `Item.stash` would need pytest 7."""

ONLY_TEST_VARIABLE: Final = "_KRAFT_ONLY_TEST"
"""Replaces the tests of the command line, in an interpreter that runs one history of a simulated test."""
_ONLY_TEST: Final = os.environ.pop(ONLY_TEST_VARIABLE, None)
ENVIRONMENT: Final = dict(os.environ)
"""The variables before any conftest.py or fixture has changed them."""


class RunningTest(NamedTuple):
    """A test whose function runs, and the outcomes of its simulated calls so far."""

    item: pytest.Item
    outcomes: dict[str, list[Any]]


RUNNING: Final[list[RunningTest]] = []
"""The running tests. A test may run pytest itself, so the innermost test is the last."""


@pytest.fixture(scope="session")
def _kraft_pool() -> Iterator[ClusterPool]:
    from kraft.testing.real.pool import ClusterPool

    pool = ClusterPool()
    yield pool
    pool.close()


@pytest.fixture
def kraft_cluster(request: pytest.FixtureRequest, _kraft_pool: ClusterPool) -> ProcessCluster:
    """A healthy `kraft.testing.Cluster` without topics and groups. The session shares its processes."""
    keywords: dict[str, Any] = {}
    for marker in reversed(_our_markers(request.node)):
        if marker.args or not marker.kwargs.keys() <= set(_KEYWORDS):
            pytest.fail(
                f"the marker {marker.name} takes only the keywords {', '.join(_KEYWORDS)}. "
                "If the marker is your own, register it under `markers` in pytest's configuration.",
                pytrace=False,
            )
        keywords.update(marker.kwargs)
    cluster = _kraft_pool.take(_cluster_of(keywords))
    setattr(request.node, _CLUSTER_ATTRIBUTE, cluster)
    return cluster


@pytest.fixture(scope="session")
def kafka_session_options() -> dict[str, Any]:
    """The keywords of the marker `kafka` for the fixture `kafka_session`. Override this in conftest.py."""
    return {}


@pytest.fixture(scope="session")
def kafka_session(kafka_session_options: dict[str, Any]) -> Iterator[ProcessCluster]:
    """One `kraft.testing.Cluster` for the whole run, which is not reset between tests."""
    if not isinstance(kafka_session_options, dict) or not kafka_session_options.keys() <= set(_KEYWORDS):
        pytest.fail(
            f"kafka_session_options must return a dictionary with keys of {', '.join(_KEYWORDS)}.",
            pytrace=False,
        )
    with _cluster_of(
        kafka_session_options
    ) as cluster:  # outside the pool, which resets and evicts its clusters
        yield cluster


def _cluster_of(keywords: dict[str, Any]) -> ProcessCluster:
    """A fixture's cluster, which has three brokers by default."""
    from kraft.sdk.settings.from_text import options_from_text
    from kraft.testing.real.cluster import ProcessCluster
    from kraft.testing.real.layout import ClusterKeywords

    understood: dict[str, Any] = {"brokers": 3, **options_from_text(keywords, ClusterKeywords, ValueError)}
    return ProcessCluster(**understood)


class _ShortName:
    @pytest.fixture
    def kafka(self, kraft_cluster: ProcessCluster) -> ProcessCluster:
        """The fixture `kraft_cluster`: a healthy cluster of real processes, without topics and groups."""
        return kraft_cluster


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    """Offer the fixture `kafka`, unless an earlier plugin has that name. Later fixtures override ours."""
    modules = [plugin for plugin in pluginmanager.get_plugins() if isinstance(plugin, ModuleType)]
    if not any(
        type(value) is type(kraft_cluster) and getattr(value, "name", name) == "kafka"
        for module in modules
        for name, value in vars(module).items()
    ):
        pluginmanager.register(_ShortName(), "kraft-short-name")


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    """Register the markers whose names are free."""
    for name in _free_marker_names(config):
        config.addinivalue_line("markers", name + _HELP)


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session: pytest.Session) -> None:
    """Obey ONLY_TEST_VARIABLE."""
    if _ONLY_TEST is not None and not RUNNING:
        session.config.args = [_ONLY_TEST]


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object]:
    """Let `simulated` find the running test."""
    RUNNING.append(RunningTest(item, {}))
    yield
    RUNNING.pop()


def _free_marker_names(config: pytest.Config) -> list[str]:
    taken = {re.split(r"[(:]", line)[0].strip() for line in config.getini("markers") if _HELP not in line}
    return [name for name in _MARKERS if name not in taken]


def _our_markers(item: pytest.Item) -> list[pytest.Mark]:
    """The markers of the test, its class and its module, in this order."""
    names = _free_marker_names(item.config)
    return [marker for marker in item.iter_markers() if marker.name in names]


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Result[pytest.TestReport]]:
    """Add the nodes' last log lines to the report of a failed test."""
    outcome = yield
    shared = (getattr(item, "funcargs", None) or {}).get("kafka_session")
    for title, cluster in (("Kafka", getattr(item, _CLUSTER_ATTRIBUTE, None)), ("kafka_session", shared)):
        is_ours = type(cluster).__module__ == "kraft.testing.real.cluster"
        if is_ours and (report := outcome.get_result()).failed and (logs := cast(Any, cluster).logs()):
            report.sections.append((f"Captured {title} log {report.when}", logs))
