"""A development cluster runs without the calls that only Linux has."""

import os
import resource
import select
import shutil
import socket
import subprocess
import sys
import urllib.request
from collections import Counter
from pathlib import Path

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.children import ManagedProcess, reserve_pair
from kraft.server.processes.layout import PORT_STEP
from kraft.server.transport.keepalive import silence_of
from tests.cli.dev_process import KRAFT, bootstrap_in, dev_cluster, pids_in
from tests.pidfds import pidfd_open
from tests.waiting import PATIENCE

pytestmark = pytest.mark.linux

IMITATION = ("env", f"PYTHONPATH={Path(__file__).with_name('like_macos')}")
LIKE_MACOS = (*IMITATION, *KRAFT)
MANY_CONNECTIONS = """
import socket, struct, kraft.testing
with kraft.testing.Cluster() as cluster:
    held = [socket.create_connection(cluster.bootstrap_servers.split(":"), 60) for _ in range(150)]
    for connection in held:
        connection.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))
        assert connection.recv(4), cluster.logs()
"""


@pytest.mark.cluster
async def test_records_are_synced_replicated_and_fetched(tmp_path: Path) -> None:
    value = bytes(range(256)) * 2000  # large enough for sendfile
    arguments = ("--brokers", "2", "--data-dir", str(tmp_path))
    with dev_cluster(*arguments, temporary=tmp_path, program=LIKE_MACOS) as (process, printed):
        servers = bootstrap_in(printed)
        async with ClusterClient(servers) as cluster:
            await Admin(cluster).create_topic("t", replication_factor=2, configs={"flush.messages": "1"})
        async with AIOKafkaProducer(bootstrap_servers=servers, acks="all") as producer:
            await producer.send_and_wait("t", value)
        async with AIOKafkaConsumer("t", bootstrap_servers=servers, auto_offset_reset="earliest") as consumer:
            fetched = await consumer.getmany(timeout_ms=30_000)
        assert [record.value for records in fetched.values() for record in records] == [value]
        soft, hard = resource.prlimit(pids_in(printed)[0], resource.RLIMIT_NOFILE)
        assert soft == min(hard, 10240)
    assert process.returncode == 0
    for log in tmp_path.glob("*.log"):
        assert "Traceback" not in log.read_text()


@pytest.mark.cluster
@pytest.mark.long
def test_commands_console_and_metrics_work(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with dev_cluster(temporary=tmp_path, program=LIKE_MACOS) as (_, printed):
        for line in ("topics create t", "produce t", "consume t --exit"):
            command = [*LIKE_MACOS, *line.split(), "-b", bootstrap_in(printed)]
            output = subprocess.check_output(command, input=b"value\n")
        assert output == b"value\n"
        (url,) = (line.split()[1] for line in printed if line.startswith("console: "))
        for path, expected in (("api/topics", b'"t"'), ("metrics", b"process_cpu_seconds_total")):
            with direct.open(url + path, timeout=60) as response:
                assert expected in response.read()


@pytest.mark.cluster
def test_nodes_do_not_outlive_a_killed_dev(tmp_path: Path) -> None:
    with dev_cluster(temporary=tmp_path, program=LIKE_MACOS) as (process, printed):
        node = pidfd_open(*pids_in(printed))
        process.kill()
    exit_of_node = select.poll()
    exit_of_node.register(node)
    assert exit_of_node.poll(30_000)
    os.close(node)


def test_a_link_is_pinged_and_never_taken_for_silent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(socket, "TCP_INFO")
    with socket.socket() as link:
        assert silence_of(link) == (float("inf"), 0)


@pytest.mark.cluster
def test_the_fixture_starts_without_a_fork_and_serves_many_connections() -> None:
    subprocess.run([*IMITATION, sys.executable, "-c", MANY_CONNECTIONS], check=True)


@pytest.mark.cluster
@pytest.mark.long
async def test_further_processes_start_without_a_fork(tmp_path: Path) -> None:
    address = f"127.0.0.1:{reserve_pair(PORT_STEP)}"
    flags = f"--role broker,controller --node-id 1 --processes 2 --listeners PLAINTEXT://{address}"
    flags += f" --node-listener 127.0.0.1:{reserve_pair(PORT_STEP)} --log-dirs {tmp_path / 'data'}"
    node = ManagedProcess("node", [*LIKE_MACOS, "run", *flags.split()], tmp_path / "node.log")
    await node.start(PATIENCE)
    try:
        async with ClusterClient(address) as cluster:
            assert len(await Admin(cluster).brokers()) == 2
    finally:
        await node.terminate()
    assert await node.wait() == 0, node.log_tail()


@pytest.mark.cluster
@pytest.mark.long
def test_simulations_run_without_a_fork() -> None:
    subprocess.run([*LIKE_MACOS, "chaos", "sim", "--histories", "1", "--jobs", "1"], check=True)


@pytest.mark.cluster
@pytest.mark.parametrize(
    "runner",
    [
        "-m pytest -p kraft -k fixtures --basetemp=temporary -- test_simulated.py",
        pytest.param("-m pytest -p kraft -p xdist -n1 --dist=loadgroup", marks=pytest.mark.long),
        pytest.param("-m unittest", marks=pytest.mark.long),
        pytest.param("test_simulated.py", marks=pytest.mark.long),
    ],
)
def test_simulated_tests_run_without_a_fork(runner: str, tmp_path: Path) -> None:
    sample = "with_pytest.py.txt" if "pytest" in runner else "with_unittest.py.txt"
    shutil.copy(Path(__file__).with_name("simulated_samples") / sample, tmp_path / "test_simulated.py")
    command = [*IMITATION, "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1", sys.executable, *runner.split()]
    subprocess.run(command, cwd=tmp_path, check=True)
    journal = Counter((tmp_path / "journal").read_text().splitlines())
    assert journal["seed 1"] == journal["seed 2"] == 1
    assert journal["set up"] == journal["torn down"] > 2


@pytest.mark.cluster
def test_a_script_runs_its_simulated_functions_without_a_fork(tmp_path: Path) -> None:
    shutil.copy(Path(__file__).with_name("simulated_samples") / "as_script.py.txt", tmp_path / "script.py")
    command = [*IMITATION, sys.executable, "script.py"]
    finished = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert finished.returncode == 0, finished.stderr
    assert finished.stderr.count("script.py again") == 1
    assert "Traceback" not in finished.stderr
    lines = sorted((tmp_path / "journal").read_text().splitlines())
    assert lines == ["end", "seed 1 of the main block", "seed 2 of the main block"]


@pytest.mark.cluster
def test_a_script_that_cannot_run_twice_forks_with_a_warning(tmp_path: Path) -> None:
    sample = (Path(__file__).with_name("simulated_samples") / "as_script.py.txt").read_text()
    (tmp_path / "script.py").write_text(f"import os\nos.mkdir('work')\n{sample}")
    command = ["env", "SIMULATION_START_METHOD=spawn", sys.executable, "script.py"]
    finished = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert finished.returncode == 0, finished.stderr
    assert "RuntimeWarning: passes runs in a forked process" in finished.stderr
