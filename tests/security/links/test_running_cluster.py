"""Real clusters follow the steps of docs/security.md. The one under load loses no acknowledged record."""

import asyncio
import contextlib
import re
import ssl
import sys
from collections.abc import AsyncIterator, Mapping, Set
from itertools import count
from pathlib import Path

import aiohttp
import pytest

import kraft
from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.acls import create_acls
from kraft.admin.operations.access.users import UserCredential, set_credential
from kraft.admin.operations.target import Target
from kraft.credentials.certificates import Validity, issue_node, make_authority
from kraft.launch.children import ManagedProcess, concurrently, reserve_port
from kraft.launch.local_cluster import HOST
from tests.docs.snippets import ROOT
from tests.forked_nodes import FORKS
from tests.security.links.test_http_logins import basic

PAGE = (ROOT / "docs/security.md").read_text(encoding="utf-8")
TIMEOUT = 120.0
TOPIC = "orders"


def blocks(heading: str) -> list[dict[str, str]]:
    section = PAGE.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    found = re.findall(r"```properties\n(.*?)```", section, re.DOTALL)
    return [dict(re.findall(r"^([^#=\n]+)=(.*)$", block, re.MULTILINE)) for block in found]


class Machines:
    """Three nodes with both roles. The page's paths and ports become this test's."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.ports = {n: {port: reserve_port() for port in ("9092", "9093", "9095")} for n in (1, 2, 3)}
        self.keys = {
            "controller.quorum.voters": ",".join(f"{n}@{HOST}:{at['9093']}" for n, at in self.ports.items()),
            "listeners": "PLAINTEXT://:9092",
            "advertised.listeners": "PLAINTEXT://a:9092",
            "node.listener": ":9093",
            "cluster.secret": "0" * 32,
            "default.replication.factor": "3",
            "min.insync.replicas": "2",
            "num.partitions": "3",
        }
        self.processes = {n: self._process(n) for n in self.ports}
        authority = make_authority("ours", Validity.days(300))
        (directory / "ca.pem").write_text(authority.certificate_pem)
        (directory / "node.pem").write_text(issue_node(authority, "a", [HOST], Validity.days(300)).pem)

    def _process(self, node: int) -> ManagedProcess:
        command = ["kraft-node", "run", "--node-id", f"{node}", "--config", f"{self.directory}/{node}.txt"]
        return ManagedProcess(f"{node}", command, self.directory / f"{node}.log", {}, FORKS.spawn)

    def bootstrap(self, port: str) -> str:
        return ",".join(f"{HOST}:{at[port]}" for at in self.ports.values())

    def login(self, user: str) -> dict[str, str]:
        shown = blocks("Set up a secure cluster")[-1] | {"bootstrap.servers": self.bootstrap("9095")}
        return {
            key: text.replace("/etc/kraft", str(self.directory)).replace("admin", user).replace("…", "s3cret")
            for key, text in shown.items()
        }

    def write_file(self, node: int) -> Path:
        keys = {"log.dirs": f"/etc/kraft/{node}", **self.keys}
        text = "".join(f"{key}={value}\n" for key, value in keys.items())
        text = re.sub(r"(?<=[/=])a?:(909\d)", lambda found: f"{HOST}:{self.ports[node][found[1]]}", text)
        file = self.directory / f"{node}.txt"
        file.write_text(text.replace("/etc/kraft", str(self.directory)))
        return file

    async def start(self, node: int) -> None:
        self.write_file(node)
        await self.processes[node].start(TIMEOUT)

    async def roll(self, keys: Mapping[str, str], load: Load) -> None:
        self.keys |= keys
        for node, process in self.processes.items():
            assert await process.terminate() == 0
            await self.start(node)
            await load.until_in_sync(self.ports.keys())

    async def status(self, scheme: str, path: str, user: str | None = None) -> set[int]:
        trusting = ssl.create_default_context(cafile=self.directory / "ca.pem")
        found = set()
        async with aiohttp.ClientSession(
            headers={"Authorization": basic(user, "s3cret")} if user else {}
        ) as http:
            for at in self.ports.values():
                async with http.get(f"{scheme}://{HOST}:{at['9093']}{path}", ssl=trusting) as response:
                    found.add(response.status)
        return found


class Load:
    """One client that writes all the time. No write may fail."""

    def __init__(self, target: Target, name: str) -> None:
        self.acknowledged: list[str] = []
        self.is_wanted = True
        self._target = target
        self._name = name
        self._progress = asyncio.Event()

    async def run(self) -> None:
        topic = self._target.client.topic(TOPIC, key=str, value=str)
        numbers = count()
        while self.is_wanted:
            values = [f"{self._name} {next(numbers)}" for _ in range(12)]
            await asyncio.gather(*(topic.send(each, key=each) for each in values))
            self.acknowledged += values
            self._progress.set()

    async def until_in_sync(self, nodes: Set[int]) -> None:
        while True:
            self._progress.clear()
            await self._progress.wait()
            (topic,) = (await self._target.cluster.metadata([TOPIC])).topics
            if all(set(each.isr) == nodes for each in topic.partitions):
                return


@contextlib.asynccontextmanager
async def writing(settings: str | Mapping[str, str], name: str) -> AsyncIterator[Load]:
    async with Target(settings, timeout=TIMEOUT) as target, asyncio.TaskGroup() as group:
        load = Load(target, name)
        group.create_task(load.run())
        yield load
        load.is_wanted = False


@pytest.mark.cluster
@pytest.mark.long
async def test_a_cluster_becomes_secure_under_load(tmp_path: Path) -> None:
    links, listener, closing = blocks("Secure a running cluster")
    machines = Machines(tmp_path)
    stored = list[str]()

    async def store(record: kraft.Record[bytes, str]) -> None:
        stored.append(record.value)

    async with asyncio.timeout(3 * TIMEOUT), contextlib.AsyncExitStack() as stack:
        for process in machines.processes.values():
            stack.push_async_callback(process.kill)
        await concurrently([machines.start(node) for node in machines.ports])
        plain = machines.bootstrap("9092")
        async with Target(plain, timeout=TIMEOUT) as admin:
            await admin.client.topic(TOPIC).create()

        async with writing(plain, "anonymous") as old:
            await machines.roll(links, old)
            assert await machines.status("https", "/metrics") == {200}
            async with Target(plain, timeout=TIMEOUT) as admin:
                for user in ("admin", "shop"):
                    await set_credential(admin, UserCredential(user, "SCRAM-SHA-512", 4096), "s3cret")
            await machines.roll(listener, old)
            async with Target(machines.login("admin"), timeout=TIMEOUT) as admin:
                await create_acls(admin, AclSelection(["shop"], [("topic", TOPIC)], ["producer"]).expand())
        async with writing(machines.login("shop"), "shop") as new:
            await machines.roll(closing, new)

        async with (
            kraft.connect(machines.login("admin")) as client,
            client.topic(TOPIC, value=str).read() as records,
        ):
            await records.handle(store, until_end=True)
        assert sorted(stored) == sorted(old.acknowledged + new.acknowledged)
        assert await machines.status("http", "/health") == {200}
        assert await machines.status("http", "/kraft/link") == {426}
        statuses = [await machines.status("https", "/status", user) for user in (None, "shop", "admin")]
        assert statuses == [{401}, {403}, {200}]
        for node, at in machines.ports.items():
            with pytest.raises(ConnectionRefusedError):
                await asyncio.open_connection(HOST, at["9092"])
            log = (tmp_path / f"{node}.log").read_text()
            assert " ERROR " not in log
            assert "config.warning" not in log.rpartition("node.leaving")[2]


@pytest.mark.cluster
@pytest.mark.long
async def test_a_new_cluster_is_secure_from_its_start_and_changes_its_secret(tmp_path: Path) -> None:
    of_nodes, of_brokers, _ = blocks("Set up a secure cluster")
    machines = Machines(tmp_path)
    machines.keys |= of_nodes | of_brokers
    (tmp_path / "users").write_text("SCRAM-SHA-512=[name=admin,password=s3cret]\n")
    async with asyncio.timeout(3 * TIMEOUT), contextlib.AsyncExitStack() as stack:
        for node, process in machines.processes.items():
            stack.push_async_callback(process.kill)
            flags = f"--node-id {node} --config {machines.write_file(node)} --add-scram-file {tmp_path}/users"
            command = await asyncio.create_subprocess_exec(
                sys.executable, "-m", "kraft", "format", *flags.split()
            )
            assert await command.wait() == 0
        await concurrently([machines.start(node) for node in machines.ports])
        assert not any("config.warning" in each.log_path.read_text() for each in machines.processes.values())
        async with Target(machines.login("admin"), timeout=TIMEOUT) as admin:
            await admin.client.topic(TOPIC).create()

        async with writing(machines.login("admin"), "admin") as load:
            secrets = {"cluster.secret": "1" * 32, "cluster.secret.previous": machines.keys["cluster.secret"]}
            await machines.roll(secrets, load)
            del machines.keys["cluster.secret.previous"]
            await machines.roll({}, load)
        assert [await machines.status("https", "/metrics", user) for user in (None, "admin")] == [
            {401},
            {200},
        ]
