"""`kraft.testing.Cluster` without the plugin: start, stop, and what is left afterwards."""

import contextlib
import os
import select
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from kraft.launch.local_cluster import LocalCluster, plan_cluster
from kraft.testing import Cluster, ClusterError
from kraft.testing.network.callers import descendants
from tests.forked_nodes import Forks
from tests.pidfds import pidfd_open

pytestmark = pytest.mark.cluster


@pytest.fixture
def nothing_is_left(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    processes = set(descendants(os.getpid()))
    threads = set(threading.enumerate())
    yield
    assert set(descendants(os.getpid())) <= processes
    assert set(threading.enumerate()) <= threads
    assert list(tmp_path.iterdir()) == []


@pytest.mark.linux
def test_a_failing_block_shows_the_logs_and_stops_the_cluster(nothing_is_left: None) -> None:
    nodes = []

    def failing_test() -> None:
        with Cluster(host="127.0.0.2") as cluster:
            metadata = AdminClient({"bootstrap.servers": cluster.bootstrap_servers}).list_topics(timeout=60)
            assert metadata.brokers[1].host == "127.0.0.2"
            nodes.extend(cluster.brokers)
            nodes[0].pause()
            raise LookupError

    with pytest.raises(LookupError, match=r"(?s)controller-broker-1 \(paused\):.*node\.ready"):
        failing_test()
    with pytest.raises(ClusterError, match="the cluster has stopped"):
        nodes[0].restart()


def test_a_wrong_key_fails_the_start_with_the_nodes_complaint(nothing_is_left: None) -> None:
    with pytest.raises(ClusterError, match=r"num\.partitons: unknown setting.*num\.partitions"):
        Cluster(brokers=2, config={"num.partitons": 2}).start()


def test_a_broken_installation_fails_the_start_with_its_reason(
    nothing_is_left: None, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path_factory.mktemp("broken")
    (folder / "aiohttp.py").write_text("raise ImportError('aiohttp is broken')")
    monkeypatch.setenv("PYTHONPATH", str(folder))
    with pytest.raises(ClusterError, match="aiohttp is broken"):
        Cluster().start()


@pytest.mark.parametrize(
    ("keywords", "message"),
    [
        ({"brokers": 0}, "brokers=0 is not allowed"),
        ({"controllers": 101}, "from 1 to 100"),
        ({"brokers": "three"}, "Pass a whole number"),
        ({"brokers": 1.5}, "Pass a number"),
        ({"config": {"log.dirs": "data"}}, "log.dirs, which the test kit sets"),
        ({"config": ["a=b"]}, "not a mapping"),
        ({"host": ""}, "cannot be advertised"),
    ],
)
def test_bad_arguments_are_refused_before_the_start(keywords: dict, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        Cluster(**keywords)


FORGETFUL = """
import os, signal, socket, sys, kraft
signal.signal(signal.SIGINT, signal.default_int_handler)
socket.setdefaulttimeout(30)
cluster = kraft.testing.Cluster()
cluster.start()
if os.fork() == 0:
    try:
        cluster.topic()
    except kraft.testing.ClusterError as error:
        print(error, flush=True)
    sys.exit()
os.wait()
cluster.brokers[0].restart()
print(cluster.topic("alive"), flush=True)
sys.stdin.read()
"""


@pytest.mark.long
@pytest.mark.parametrize("end", [signal.SIGINT, signal.SIGKILL])
@pytest.mark.linux
def test_nodes_survive_a_fork_and_end_with_their_program(end: signal.Signals, tmp_path: Path) -> None:
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    with (
        subprocess.Popen([sys.executable, "-c", FORGETFUL], env=environment, **pipes) as program,
        contextlib.ExitStack() as stack,
    ):
        assert "in a forked process" in program.stdout.readline()
        assert program.stdout.readline() == "alive\n"
        processes = [stack.enter_context(open(pidfd_open(pid))) for pid in descendants(program.pid)]
        assert len(processes) == 3  # the fork server, the proxy and the node
        program.send_signal(end)
        program.stdin.close()
        assert all(select.select([process], [], [], 60)[0] for process in processes)
    assert end is signal.SIGKILL or list(tmp_path.iterdir()) == []


@pytest.mark.long
@pytest.mark.linux
async def test_shared_forks_do_not_keep_the_directory_of_their_first_test(tmp_path: Path) -> None:
    with contextlib.closing(Forks()) as forks:
        plan = plan_cluster(1, 1, tmp_path)
        async with LocalCluster(plan, {}, lambda _: ["kraft-node"], spawn=forks.spawn) as nodes:
            with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
                await nodes.start()
            assert Path(f"/proc/{nodes.processes[1].pid}/cwd").readlink().exists()
