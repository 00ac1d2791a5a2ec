"""The pytest plugin, in pytest runs of made-up projects."""

import os
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

pytestmark = pytest.mark.cluster


def run_pytest(project: Path, files: dict[str, str], *arguments: str) -> str:
    """The output of pytest, with only our plugin and those of `arguments`. Ours is loaded last."""
    for name, text in {"pytest.ini": "[pytest]", **files}.items():
        (project / name).write_text(textwrap.dedent(text))
    command = [sys.executable, "-m", "pytest", "-q", "-Werror", "--strict-markers", *arguments, "-p", "kraft"]
    environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(
        command, cwd=project, env=environment, capture_output=True, text=True, check=False, timeout=300
    )
    return done.stdout + done.stderr


OWN_FIXTURE = """
    import pytest

    @pytest.fixture(scope="session", name="kafka")
    def own():
        return "own"
"""


@pytest.mark.parametrize(("home", "arguments"), [("conftest.py", ()), ("earlier.py", ("-p", "earlier"))])
def test_the_plugin_gives_way_and_imports_nothing(
    tmp_path: Path, home: str, arguments: tuple[str, ...]
) -> None:
    tests = """
        import sys, pytest

        @pytest.mark.kafka("any", arguments=True)
        def test_own(kafka):
            assert kafka == "own"
            ours = {name for name in sys.modules if name.startswith(("kraft", "kafkawire", "msgspec"))}
            kit = {"kraft.testing", "kraft.testing.plugin", "kraft.testing.redirection_file"}
            assert ours == {"kraft", *kit}
    """
    assert "1 passed in" in run_pytest(tmp_path, {home: OWN_FIXTURE, "test_it.py": tests}, *arguments)


@pytest.mark.long
def test_the_long_names_work_beside_an_own_marker_and_fixture(tmp_path: Path) -> None:
    tests = """
        import pytest

        @pytest.mark.kraft_cluster(brokers=1)
        @pytest.mark.kafka("needs a broker", brokers=7)
        def test_both(kafka, kraft_cluster):
            assert (kafka, len(kraft_cluster.brokers)) == ("own", 1)
    """
    files = {"pytest.ini": "[pytest]\nmarkers = kafka: ours", "conftest.py": OWN_FIXTURE, "test_it.py": tests}
    assert "1 passed in" in run_pytest(tmp_path, files)


def test_every_kind_of_test_finds_the_same_cluster_healed_and_empty(tmp_path: Path) -> None:
    tests = """
        import pytest, kraft

        pytestmark = pytest.mark.kafka(brokers=2, config={"num.partitions": 2})
        addresses = set()

        async def use(kafka):
            addresses.add(kafka.bootstrap_servers)
            assert len(addresses) == len(kafka.brokers) == 1
            kafka.leader(await kafka.topic("orders"), 1)

        @pytest.mark.kafka(brokers=1)
        class TestOneNode:
            def test_plain(self, kafka, kraft_cluster):
                assert kafka is kraft_cluster
                addresses.add(kafka.bootstrap_servers)
                kafka.leader(kafka.topic("orders")).kill()
                raise LookupError

            @pytest.mark.asyncio
            async def test_asyncio(self, kafka):
                await use(kafka)

            @pytest.mark.anyio
            @pytest.mark.parametrize("anyio_backend", ["asyncio", "trio"])
            async def test_anyio(self, kafka, anyio_backend):
                await use(kafka)

        @pytest.mark.kafka(nodes=3)
        def test_wrong_marker(kafka):
            pass
    """
    files = {"pytest.ini": "[pytest]\nasyncio_default_fixture_loop_scope = function", "test_it.py": tests}
    output = run_pytest(tmp_path, files, "-p", "asyncio", "-p", "anyio", "--assert=plain")
    assert "1 failed, 3 passed, 1 error in" in output
    assert "takes only the keywords brokers, controllers, config, host" in output
    logs = output.partition("Captured Kafka log call")[2]
    assert "controller-broker-1 (down):" in logs
    assert "node.ready" in logs


@pytest.mark.long
def test_each_xdist_worker_has_its_own_cluster_and_reports_its_logs(tmp_path: Path) -> None:
    tests = """
        import pathlib, pytest

        @pytest.mark.kafka(brokers=1)
        def test_in_each_worker(kafka):
            kafka.topic("orders")
            pathlib.Path(kafka.bootstrap_servers).touch()
            raise LookupError
    """
    output = run_pytest(
        tmp_path, {"test_it.py": tests}, "-p", "xdist", "-n2", "--dist=each", "--assert=plain"
    )
    assert len(list(tmp_path.glob("127.0.0.1:*"))) == output.count("node.ready") == 2, output


def test_a_wider_fixture_keeps_its_cluster_and_topics_between_tests(tmp_path: Path) -> None:
    tests = """
        import pytest, kraft

        @pytest.fixture(scope="session")
        def kafka_session_options():
            return {"brokers": 1}

        @pytest.fixture(scope="module")
        def orders(kafka_session):
            with kraft.sync.connect(kafka_session.bootstrap_servers) as k:
                yield k.topic(kafka_session.topic("orders"), value=str)

        def test_first(orders):
            orders.send("tea")
            raise LookupError

        def test_second(orders, kafka_session):
            assert len(kafka_session.brokers) == 1
            assert kafka_session.values(orders) == kafka_session.values("orders", value=str) == ["tea"]
            assert kafka_session.values("orders") == [b"tea"]
    """
    output = run_pytest(tmp_path, {"test_it.py": tests}, "--assert=plain")
    assert "1 failed, 1 passed in" in output
    assert "node.ready" in output.partition("Captured kafka_session log call")[2]


SHOP = """
    import kraft

    ADDRESS = "127.0.0.1:1"
    k = kraft.sync.connect(ADDRESS, lazy=True, max_block_ms=20_000)
    invoices = k.topic("invoices", value=str)

    def bill(customer):
        invoices.send(customer)
        with kraft.sync.connect(ADDRESS) as own:
            own.topic("invoices", value=str).send(customer)
"""


def test_children_follow_a_redirection_under_each_start_method(tmp_path: Path) -> None:
    tests = """
        import multiprocessing, pytest, shop
        from concurrent.futures import ProcessPoolExecutor
        from contextlib import ExitStack

        METHODS = multiprocessing.get_all_start_methods()

        def pool(method):
            return ProcessPoolExecutor(1, mp_context=multiprocessing.get_context(method))

        @pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
        @pytest.mark.kafka(brokers=1)
        def test_billing(kafka):
            with ExitStack() as stack:
                older = [stack.enter_context(pool(method)) for method in METHODS]
                for workers in older:
                    workers.submit(int).result()
                with kafka.redirect(shop.k):
                    shop.invoices.create()
                    for workers in [*older, *(stack.enter_context(pool(method)) for method in METHODS)]:
                        workers.submit(shop.bill, "ann").result()
            assert len(kafka.values("invoices")) == 4 * len(METHODS)
    """
    assert "1 passed in" in run_pytest(tmp_path, {"shop.py": SHOP, "test_it.py": tests})
