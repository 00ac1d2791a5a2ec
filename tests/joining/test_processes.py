"""`--processes`: the layout of the further brokers, and nodes that run as one unit."""

import asyncio
import fcntl
import json
import os
import signal
import sys
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from msgspec.structs import replace

from cli.run import RunOptions, read_start
from kraft.server.config import Address, ConfigError, NodeConfig, ProcessConfig, Role, build_config
from kraft.server.config.start import Start
from kraft.server.processes.count import process_count, usable_processes
from kraft.server.processes.layout import further_configs
from tests.joining.nodes import Machine, ask, kraft, machines
from tests.waiting import PATIENCE, until

OWN = Address("127.0.0.1", 9093)


def start_of(*assignments: str) -> Start:
    settings = ("node.id=3", "cluster.secret=sixteen characters", *assignments)
    return read_start(RunOptions(None, {}, settings, "human", None, None), {})


def further(count: int, *assignments: str) -> list[NodeConfig]:
    given = start_of("listeners=PLAINTEXT://a:9092", "node.listener=a:9093", *assignments).given
    return further_configs(replace(build_config(given), process=ProcessConfig(processes=count)), OWN)


def test_ids_ports_and_folders_follow_plain_rules() -> None:
    _, third = further(3, "log.dirs=/a,/b", "advertised.listeners=PLAINTEXT://out:19092")
    assert (third.node_id, third.process_of, third.roles) == (2003, 3, {Role.BROKER})
    assert (third.log_dirs, third.metadata_dir) == (("/a/process.3", "/b/process.3"), "/a/process.3")
    assert third.static["listeners"] == "PLAINTEXT://a:9112"
    assert third.network.advertised_listeners[0].address == ("out", 19112)
    assert third.network.advertised_node_listener == ("a", 9113)
    assert (third.cluster.voters, third.cluster.bootstrap_servers) == ((), (OWN,))


def test_the_processes_of_a_broker_use_its_controllers() -> None:
    (second,) = further(2, "process.roles=broker", "controller.quorum.voters=1@c:9093", "node.listener=a:0")
    assert (second.cluster.voters, second.network.node_listener.port) == (((1, ("c", 9093)),), 0)


@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        ("node.listener=a:9102", "the processes 1 and 2 both need port 9102"),
        ("node.listener=a:65530", "process 2 would need port 65540"),
        ("controller.quorum.voters=3@a:9093,1003@b:9093", "process 2 cannot have the id 1003"),
    ],
)
def test_an_id_or_a_port_that_is_not_free_is_refused(setting: str, reason: str) -> None:
    with pytest.raises(ConfigError, match=reason):
        further(2, setting)


@pytest.mark.parametrize("wanted", ["0", "65", "two", ""])
def test_a_bad_number_is_refused(wanted: str) -> None:
    with pytest.raises(ConfigError, match="from 1 to 64, or auto"):
        process_count(start_of(), wanted)


def test_a_controller_has_one_process() -> None:
    assert process_count(start_of("process.roles=controller"), "auto") == 1
    with pytest.raises(ConfigError, match="without a broker"):
        process_count(start_of("process.roles=controller"), "2")


def test_the_number_covers_each_process_with_logs(tmp_path: Path) -> None:
    start = start_of(f"log.dirs={tmp_path}")
    (tmp_path / "process.64/orders-0.1f-delete").mkdir(parents=True)
    (tmp_path / "process.63/orders-1").mkdir(parents=True)
    assert process_count(start, "63") == 63 <= process_count(start, "auto")
    with pytest.raises(ConfigError, match="process 63 still has replicas"):
        process_count(start, "62")


@pytest.mark.linux
@pytest.mark.parametrize(
    ("group", "files", "is_limited"),
    [
        ("0::/a", {"a/cpu.max": "max 100000", "a/memory.max": "max"}, False),
        ("0::/a", {"a/cpu.max": "50000 100000"}, True),
        ("0::/a/b", {"a/cpu.max": "100000 100000", "a/b/cpu.max": "max 100000"}, True),
        ("0::/", {"memory.max": str(300 << 20)}, True),
        ("3:cpu,cpuacct:/a", {"cpu/a/cpu.cfs_quota_us": "-1", "cpu/a/cpu.cfs_period_us": "100000"}, False),
        (
            "3:cpu,cpuacct:/docker/a",
            {"cpu/cpu.cfs_quota_us": "25000", "cpu/cpu.cfs_period_us": "100000"},
            True,
        ),
        ("4:memory:/a", {"memory/a/memory.limit_in_bytes": str(100 << 20)}, True),
    ],
)
def test_auto_keeps_within_the_limits(
    group: str, files: dict[str, str], is_limited: bool, tmp_path: Path
) -> None:
    texts = {"proc/self/cgroup": group} | {f"sys/fs/cgroup/{path}": text for path, text in files.items()}
    for path, text in texts.items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(f"{text}\n")
    assert usable_processes(str(tmp_path)) == (1 if is_limited else len(os.sched_getaffinity(0)))


async def get(machine: Machine, path: str) -> Any:
    async with aiohttp.ClientSession() as http, http.get(f"http://{machine.node_listener}{path}") as response:
        return await response.json()


async def becomes_ready(machine: Machine) -> None:
    async def is_ready() -> bool:
        return bool((await get(machine, "/ready"))["ready"])

    await until(is_ready)


async def has_no_process(machine: Machine) -> None:
    async def is_unlocked() -> bool:
        with (machine.data / "process.2/.lock").open() as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return False
        return True

    await until(is_unlocked)


@pytest.mark.cluster
async def test_a_node_gets_a_second_process_and_lives_and_dies_as_one(tmp_path: Path) -> None:
    async with machines(tmp_path, "a") as (node,):
        at = f"--bootstrap-server={node.bootstrap}"
        await node.start("--node-id=1")
        await kraft("topics", "create", "old", at)
        await node.stop()

        await node.start("--node-id=1", "--processes=2")
        await becomes_ready(node)
        await kraft("topics", "create", "new", "--partitions=2", at)
        listed = (await ask("brokers", "list", at))["brokers"]
        assert [(each["node_id"], each["machine"]) for each in listed] == [(1, 1), (1001, 1)]

        async def has_logs() -> bool:
            return any(node.data.glob("process.2/new-?"))

        await until(has_logs)
        await node.stop()
        assert (node.data / "old-0").is_dir()
        assert "Start with --processes 2" in await node.refusal("--node-id=1")

        await node.start("--node-id=1", "--processes=2")
        (second,) = (await get(node, "/status"))["processes"]
        os.kill(second["pid"], signal.SIGKILL)
        assert node.process is not None
        assert await asyncio.wait_for(node.process.wait(), PATIENCE) == 1
        assert "process 2 (broker 1001) has exited with signal 9" in node.complaint()


IMPATIENT_NODE = """
from kraft.server.processes import further
further.STOP_TIMEOUT = 0.1
from kraft.__main__ import main
main()
"""


@pytest.mark.cluster
async def test_a_node_stops_although_a_process_hangs(tmp_path: Path) -> None:
    async with machines(tmp_path, "a") as (node,):
        await node.start("--node-id=1", "--processes=2", program=(sys.executable, "-P", "-c", IMPATIENT_NODE))
        (second,) = (await get(node, "/status"))["processes"]
        os.kill(second["pid"], signal.SIGSTOP)
        assert node.process is not None
        assert await node.process.terminate(PATIENCE) == 1
        assert "process 2 (broker 1001) has not stopped within 0.1 s" in node.complaint()
        await has_no_process(node)


@pytest.mark.cluster
async def test_a_machine_joins_once_and_answers_for_its_processes(tmp_path: Path) -> None:
    async with machines(tmp_path, "ab") as (first, second):
        await first.start("--init")
        assert await second.start("--join", first.token_file, "--processes=2") == 2
        await second.token_lists(2)
        await becomes_ready(second)
        refused = await kraft(
            "topics",
            "create",
            "t",
            "--replication-factor=3",
            f"--bootstrap-server={second.bootstrap}",
            status=1,
        )
        assert "only 2 machine(s)" in " ".join(refused.split())

        at = f"--bootstrap-server={second.bootstrap}"
        plan = tmp_path / "plan.json"
        await kraft("topics", "create", "t", "--replication-factor=2", at)
        await kraft("produce", "t", "one", at)
        await kraft("copy", "t", "--as=u", "--execute", at)  # its journal cannot have three replicas
        doubled = {"topic": "t", "partition": 0, "replicas": [2, 1002]}
        plan.write_text(json.dumps({"version": 1, "partitions": [doubled]}))
        refused = await kraft("reassign", "apply", plan, at, status=2)
        assert "2 replicas of t-0 on machine 2" in " ".join(refused.split())

        (further_one,) = (await get(second, "/status"))["processes"]
        os.kill(further_one["pid"], signal.SIGSTOP)

        async def is_missed() -> bool:
            return bool((await get(second, "/ready?scope=node"))["reasons"] == ["broker 1002 does not serve"])

        await until(is_missed)
        assert await get(second, "/health") == {"serving": False}
        await second.kill()
        await has_no_process(second)
