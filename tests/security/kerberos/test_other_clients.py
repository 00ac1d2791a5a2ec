"""Java, kcat, kafka-python and aiokafka write and read with Kerberos, each as a user of its own."""

import asyncio
import contextlib
import os
import re
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path
from subprocess import PIPE

import pytest

import kraft
from interop import apache_kafka
from interop.jvm import SHORT_LIVED, java
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import ClusterPlan, LocalCluster, NodePlan
from tests.admin.support import CommandRunner, isolate
from tests.sdk.servers.apache import CACHE
from tests.security.kerberos.nodes import AUTHORIZER, RULES, kerberized
from tests.security.kerberos.realm import Realm
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.long, pytest.mark.cluster]

CLIENTS = ("java", "kcat", "kafka-python", "aiokafka")
SESSION_SECONDS = 4
RENEWALS = {"java": "Finished re-authentication", "kafka-python": "Beginning SASL re-authentication"}
"""Lines of the clients' logs. kcat and aiokafka cannot log in again, so they open a new connection."""
BLANK_LINES = b"\n" * 4096
"""kcat reads its input in blocks, and skips empty lines."""


def command_of(client: str, action: str, servers: str, topic: str, realm: Realm) -> list[str]:
    if client == "java":
        login = ["security.protocol=SASL_PLAINTEXT", "sasl.kerberos.service.name=kafka"]
        login.append(f"sasl.jaas.config={realm.jaas('java/app')}")
        words = ["--bootstrap-server", servers, "--topic", topic]
        words += [word for each in login for word in ("--command-property", each)]
        words += ["--group", client, "--from-beginning"] if action == "consume" else []
        main = "consumer.ConsoleConsumer" if action == "consume" else "ConsoleProducer"
        options = [*SHORT_LIVED, f"-Djava.security.krb5.conf={realm.config}"]
        options.append("-Dorg.slf4j.simpleLogger.log.org.apache.kafka.common.security.authenticator=debug")
        return java(apache_kafka.download(CACHE), f"org.apache.kafka.tools.{main}", *words, options=options)
    if client == "kcat":
        login = ["security.protocol=SASL_PLAINTEXT", "sasl.kerberos.min.time.before.relogin=0"]
        words = ["-u", "-Xauto.offset.reset=earliest", "-G", client] if action == "consume" else ["-P", "-t"]
        return ["kcat", "-E", "-b", servers, *(f"-X{each}" for each in login), *words, topic]
    return [
        sys.executable,
        str(Path(__file__).with_name("python_clients.py")),
        client,
        action,
        servers,
        topic,
    ]


@contextlib.asynccontextmanager
async def started(
    client: str, action: str, servers: str, topic: str, realm: Realm
) -> AsyncIterator[asyncio.subprocess.Process]:
    """The output goes to a file in the realm's folder."""
    stem = realm.folder / f"{client}-{action}-{topic}"
    with open(f"{stem}.out", "wb") as output, open(f"{stem}.log", "wb") as log:
        process = await asyncio.create_subprocess_exec(
            *command_of(client, action, servers, topic, realm),
            env=os.environ | {"KRB5CCNAME": f"FILE:{realm.folder}/{client}.tickets"},
            stdin=PIPE,
            stdout=output,
            stderr=log,
        )
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.communicate()


def write(client: str, producer: asyncio.subprocess.Process, value: str) -> None:
    producer.stdin.write(f"{value}\n".encode() + (BLANK_LINES if client == "kcat" else b""))


async def test_four_clients_outlast_their_sessions_and_a_failover_within_their_acls(
    realm, tmp_path, monkeypatch
):
    realm.add(*(f"{client}/app" for client in CLIENTS))
    for client in CLIENTS:
        realm.kinit(f"{client}/app", realm.folder / f"{client}.tickets")
    nodes = []
    for node_id in (1, 2, 3):
        port = reserve_port()
        own = {"listeners": f"LOGIN://localhost:{port}"}
        nodes.append(NodePlan(node_id, "controller,broker", reserve_port(), port, settings=own))
    plan = ClusterPlan(tuple(nodes), tmp_path, client_host="localhost")
    settings = {
        **kerberized(realm),
        RULES: "RULE:[2:$2-$1](app-.*),DEFAULT",
        "authorizer.class.name": AUTHORIZER,
        "super.users": "User:ann",
        "connections.max.reauth.ms": f"{SESSION_SECONDS * 1000}",
        "group.initial.rebalance.delay.ms": "0",
        "offsets.topic.num.partitions": "1",
    }
    isolate(monkeypatch, tmp_path)
    login = " ".join(f"-X {key.replace('_', '.')}={text}" for key, text in realm.login("ann").items())
    flags = f"-b {plan.bootstrap} {login} --timeout={PATIENCE}"
    cli = CommandRunner()
    written: list[str] = []

    def logs() -> str:
        return "".join(path.read_text() for path in tmp_path.glob("*.log"))

    def unread() -> dict[str, set[str]]:
        read = {each: (realm.folder / f"{each}-consume-bills.out").read_text().split() for each in CLIENTS}
        return {each: missing for each in CLIENTS if (missing := set(written) - set(read[each]))}

    async def pass_a_record() -> float:
        """Each client reads the records of all four."""
        for client, producer in producers.items():
            written.append(f"{client}-{len(written)}")
            write(client, producer, written[-1])
        await until(unread, lambda missing: not missing)
        return time.monotonic()

    async def outlast_the_sessions() -> None:
        began = await pass_a_record()
        await until(lambda: time.monotonic() > began + SESSION_SECONDS)
        await pass_a_record()

    async with LocalCluster(plan, settings) as cluster, contextlib.AsyncExitStack() as stack:
        await cluster.start(PATIENCE)
        await cli.run(f"topics create bills wages --partitions 1 --replication-factor 3 {flags}")
        for client in CLIENTS:
            for rights in ("--operation producer", f"--operation consumer --group {client}"):
                await cli.run(f"acls create --principal app-{client} --topic bills {rights} {flags}")
        producers = {}
        for client in CLIENTS:
            await stack.enter_async_context(started(client, "consume", plan.bootstrap, "bills", realm))
            producing = started(client, "produce", plan.bootstrap, "bills", realm)
            producers[client] = await stack.enter_async_context(producing)
        await outlast_the_sessions()
        async with kraft.connect(plan.bootstrap, **realm.login("ann")) as k:
            leader = await k.runtime.cluster.leader("bills", 0)
        await cluster.processes[leader.node_id].kill()
        await outlast_the_sessions()
        for client, line in RENEWALS.items():
            await until((realm.folder / f"{client}-consume-bills.log").read_text, re.compile(line).search)
        await stack.aclose()
        assert set(re.findall(r'audit\.login_failed .*reason="([^,"]*)', logs())) <= {
            "the session has expired"
        }
        for client in CLIENTS:
            async with started(client, "produce", plan.bootstrap, "wages", realm) as producer:
                write(client, producer, "forbidden")
                await until(logs, re.compile(rf"audit\.denied .*User:app-{client} .*TOPIC:wages").search)
        assert (await cli.run(f"consume wages --exit {flags}")).stdout == ""
