"""`kraft-node dev --secure`: its files with their clients, and starts on a kept directory."""

import json
import os
import runpy
import stat
import subprocess
import sys
from pathlib import Path

import pytest
from aiokafka import AIOKafkaProducer
from confluent_kafka import Producer

import kraft
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from tests.admin.support import CommandRunner, isolate
from tests.cli.dev_process import KRAFT, bootstrap_in, dev_cluster, pids_in
from tests.waiting import PATIENCE

pytestmark = pytest.mark.cluster

cli = CommandRunner()


def passwords_in(data: Path) -> dict[str, str]:
    return json.loads((data / "clients/passwords.json").read_text())


@pytest.mark.linux
async def test_the_printed_lines_and_the_files_work_at_once(tmp_path: Path, monkeypatch) -> None:
    isolate(monkeypatch, tmp_path)
    data = tmp_path / "größere Daten"
    clients = data / "clients"
    with dev_cluster("--secure", "--data-dir", str(data), temporary=tmp_path) as (_, printed):
        pasted = "".join(line for line in printed if line.startswith(("  clients=", "  kraft ")))
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        subprocess.run(["sh", "-ec", pasted], env={**os.environ, "PATH": path}, check=True)

        settings = runpy.run_path(str(clients / "writer_aiokafka.py"))["SETTINGS"]
        async with AIOKafkaProducer(**settings) as sender:
            await sender.send_and_wait("orders", b"aiokafka")
        lines = (clients / "writer.librdkafka.conf").read_text().splitlines()
        with Producer(dict(line.split("=", 1) for line in lines)) as producer:
            producer.produce("orders", b"librdkafka")
            assert producer.flush(60) == 0
        async with (
            kraft.connect(clients / "reader.kraft.properties") as k,
            k.read("orders", group="g") as records,
        ):
            assert [(await anext(records)).value for _ in range(3)] == [b"hello", b"aiokafka", b"librdkafka"]
        await cli.run("context import --name dev", clients / "admin.kraft.properties")
        assert (await cli.run("topics list --context dev -o name")).stdout == "orders\n"
        await cli.run("topics list -b", bootstrap_in(printed), "--timeout=1", status=1)

        assert {stat.S_IMODE(each.stat().st_mode) for each in clients.iterdir()} == {0o600}
        (pid,) = pids_in(printed)
        public = [
            *printed,
            Path(f"/proc/{pid}/cmdline").read_text(),
            *(each.read_text() for each in data.glob("*.log")),
        ]
        assert [each for each in passwords_in(data).values() if each in "".join(public)] == []


@pytest.mark.linux
async def test_the_launchers_password_is_in_no_command_line_and_no_log(tmp_path: Path) -> None:
    """The node is not forked, so it has a command line, as on other systems."""
    async with LocalCluster(plan_cluster(1, 1, tmp_path), secure=True) as cluster:
        await cluster.start(timeout=PATIENCE)
        (node,) = cluster.processes.values()
        launcher = Path(f"/proc/{node.pid}/environ").read_text().partition('user_kraft-launcher="')[2][:32]
        assert launcher not in Path(f"/proc/{node.pid}/cmdline").read_text() + node.log_path.read_text()


@pytest.mark.long
def test_a_kept_directory_becomes_secure_and_stays_secure(tmp_path: Path, monkeypatch) -> None:
    isolate(monkeypatch, tmp_path)
    data = tmp_path / "data"
    flags = ("--data-dir", str(data), "--brokers", "2")

    def as_user(user: str, line: str, status: int | None = 0) -> str:
        return cli(line, "--command-config", data / f"clients/{user}.properties", status=status).stdout

    with dev_cluster(*flags, temporary=tmp_path) as (_, printed):
        cli("topics create orders --replication-factor 2 -b", bootstrap_in(printed))
        cli("produce orders tea -b", bootstrap_in(printed))
    with dev_cluster(*flags, "--secure", temporary=tmp_path) as (_, printed):
        assert printed[0].startswith("security is being enabled for the cluster")
        assert "tea" in as_user("reader", "consume orders --from start --exit")
        as_user("admin", "users delete writer")
    passwords = passwords_in(data)

    refused = subprocess.run([*KRAFT, "dev", "--port=0", *flags], capture_output=True, text=True, check=False)
    assert refused.returncode == 2
    assert "has data of a secure cluster. Add --secure." in refused.stderr

    with dev_cluster(*flags, "--secure", temporary=tmp_path):
        as_user("writer", "produce orders milk", status=5)
        as_user("admin", "acls create --principal reader --operation all --cluster")
        as_user("reader", "users delete admin")
    with dev_cluster(*flags, "--secure", temporary=tmp_path):
        as_user("writer", "produce orders milk")
        as_user("admin", "users list")
    assert passwords_in(data) == passwords


def test_damaged_passwords_get_one_line(tmp_path: Path) -> None:
    (tmp_path / "clients").mkdir()
    (tmp_path / "clients/passwords.json").write_text('{"admin": "hunter2"')
    (error,) = cli("dev --secure --port 0 --data-dir", tmp_path, status=1).stderr.splitlines()
    assert "Remove the file to get new passwords" in error
    assert "hunter2" not in error
