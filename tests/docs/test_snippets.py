"""Every snippet and example runs against kraft-node and Apache Kafka, and passes `mypy --strict`."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from interop import apache_kafka
from interop.jvm import SHORT_LIVED
from kraft.testing import Cluster
from tests.docs.apache_fixture import ApacheCluster
from tests.docs.snippets import ROOT, SNIPPETS, Snippet, snippets_of
from tests.sdk.servers.apache import CACHE
from tests.sdk.servers.entering import entered

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("docs"), pytest.mark.kafka(brokers=1)]

EXAMPLES = ROOT / "examples"
NEED_OTHER_SERVERS = {"security.md", "schemas.md"}
"""Pages whose snippets run in tests/sdk, with secured listeners and a registry."""
PROGRAMS = [each for each in SNIPPETS if not each.has_tests and each.page.name not in NEED_OTHER_SERVERS]


@pytest.fixture(scope="module")
def own_apache(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApacheCluster]:
    """Snippets use fixed names and expect an empty cluster, so they cannot use the shared broker."""
    with entered(apache_kafka.running(CACHE, tmp_path_factory.mktemp("apache"), SHORT_LIVED)) as target:
        yield ApacheCluster(target.bootstrap)


@pytest.fixture(
    params=[
        pytest.param("kafka", marks=pytest.mark.long, id="kraft"),
        pytest.param("own_apache", marks=pytest.mark.apache, id="apache"),
    ]
)
def empty_cluster(request: pytest.FixtureRequest) -> Cluster | ApacheCluster:
    cluster = request.getfixturevalue(request.param)
    cluster.reset()
    return cluster


def python(*arguments: object, cwd: Path) -> str:
    command = [sys.executable, *map(str, arguments)]
    environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(
        command, cwd=cwd, env=environment, capture_output=True, text=True, check=False, timeout=300
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.parametrize("snippet", PROGRAMS, ids=str)
def test_a_program_runs(snippet: Snippet, empty_cluster: Cluster | ApacheCluster, tmp_path: Path) -> None:
    snippet = snippet._replace(code=snippet.code.replace("replicas=3", "replicas=1"))  # there is one broker
    output = python("-Werror", snippet.write(tmp_path, empty_cluster.bootstrap_servers), cwd=tmp_path)
    for leak in ("Exception ignored", "never retrieved", "Task was destroyed"):
        assert leak not in output


@pytest.mark.long
@pytest.mark.kafka(brokers=3)
def test_the_readmes_program_survives_the_kill_of_a_broker(kafka: Cluster, tmp_path: Path) -> None:
    (snippet,) = snippets_of(ROOT / "README.md")
    assert "localhost:9092,localhost:9093,localhost:9094" in snippet.code
    program = snippet.write(tmp_path, kafka.bootstrap_servers)
    python(program, cwd=tmp_path)
    kafka.leader("payments").kill()
    assert {"ann 450", "bob 120"} <= set(python(program, cwd=tmp_path).splitlines())


def test_the_tests_of_pages_and_examples_pass(empty_cluster: Cluster | ApacheCluster, tmp_path: Path) -> None:
    bootstrap = empty_cluster.bootstrap_servers
    modules = [each.write(tmp_path, bootstrap) for each in SNIPPETS if each.has_tests]
    options = ["-c", EXAMPLES / "pytest.ini", "-p", "no:cacheprovider", "-p", "asyncio", "-p", "kraft"]
    if isinstance(empty_cluster, ApacheCluster):
        options += ["-p", ApacheCluster.__module__, f"--apache={bootstrap}"]
    output = python(
        "-m",
        "pytest",
        "-v",
        "--tb=short",
        f"--basetemp={tmp_path / 'inner'}",
        *options,
        EXAMPLES,
        *modules,
        cwd=tmp_path,
    )
    assert output.count("PASSED") >= len([*modules, *EXAMPLES.glob("*/test_*.py")])
    assert "SKIPPED" not in output


@pytest.mark.long
def test_snippets_and_examples_are_typed(tmp_path: Path) -> None:
    files = [*(each.write(tmp_path) for each in SNIPPETS), *EXAMPLES.glob("*/*.py")]
    python("-m", "mypy", *files, cwd=ROOT)


def test_snippets_are_found_and_each_example_is_listed_and_tested() -> None:
    assert PROGRAMS
    assert any(each.has_tests for each in SNIPPETS)
    listed = (EXAMPLES / "README.md").read_text(encoding="utf-8")
    for program in set(EXAMPLES.glob("*/*.py")) - set(EXAMPLES.glob("*/test_*.py")):
        assert program.with_name(f"test_{program.name}").exists()
        assert f"]({program.parent.name})" in listed
