"""Real nodes found a cluster and join it."""

import asyncio
import re
import shutil
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import aiohttp
import pytest
from msgspec.structs import replace

from kraft.credentials.certificate_folder import CertificateFolder
from kraft.credentials.certificates import LOOPBACK
from kraft.launch.children import StartError, concurrently, reserve_port
from kraft.server.joining.membership import read_membership
from tests.admin.support import isolate
from tests.deploy.probes import until_ready
from tests.joining.nodes import HOST, Machine, ask, kraft, machines
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster
TIMEOUT = f"--timeout={PATIENCE}"


@pytest.fixture(autouse=True)
def own_home(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    isolate(monkeypatch, tmp_path)


def plain(machine: Machine) -> tuple[str, ...]:
    return "-b", machine.bootstrap


def as_admin(machine: Machine) -> tuple[str, ...]:
    return "--command-config", str(machine.data / "clients/admin.properties")


async def voters_are(count: int, *connection: str) -> None:
    async def has_all() -> bool:
        quorum = await ask("quorum", *connection)
        return quorum is not None and len(quorum["voters"]) == count

    await until(has_all)


async def write_record(*connection: str) -> None:
    await kraft("topics", "create", "orders", "--partitions=1", TIMEOUT, *connection)
    await kraft("produce", "orders", "first order", TIMEOUT, *connection)


async def records(*connection: str) -> str:
    return await kraft("consume", "orders", "--from=start", "--exit", TIMEOUT, *connection)


async def test_a_single_node_warns_when_another_node_joins(tmp_path: Path) -> None:
    async with machines(tmp_path, "ab") as (a, b):
        await a.start("--init", "--set=controller.quorum.standalone=true")
        assert "join.not_single" not in a.log()
        await b.start("--join", a.token_file)

        async def has_warned() -> bool:
            return "join.not_single" in a.log()

        await until(has_warned)
        assert "join.not_single" not in b.log()
        await a.stop()
        await a.start("--init", "--set=controller.quorum.standalone=true")
        assert a.log().count("join.not_single") == 2


async def test_a_cluster_grows_rotates_its_token_and_outlives_its_first_node(tmp_path: Path) -> None:
    async with machines(tmp_path, "abcd") as (a, b, c, d):
        assert await a.start("--init") == 1
        assert a.token_file.stat().st_mode & 0o777 == 0o600
        first = shutil.copy(a.token_file, tmp_path / "first")
        at_once = [b.start("--join", first), c.start(environment={"KRAFT_JOIN": a.token.text})]
        ids = await concurrently(at_once)
        assert sorted(ids) == [2, 3]
        await voters_are(3, *plain(a))
        for each in (a, b, c):
            await each.token_lists(3)
        assert a.token == b.token == c.token

        assert "rotated" in await kraft("join-token", "rotate", TIMEOUT, *plain(b))

        async def has_rotated() -> bool:
            return a.token.generation > 0 and a.token == b.token == c.token

        await until(has_rotated)
        assert "the join token was rotated" in await d.refusal("--join", first)
        audit = "".join(each.log() for each in (a, b, c))
        assert re.search(r"audit.login_failed peer=\S+ listener=\S+ mechanism=join-token .*rotated", audit)
        for node_id, each in zip(ids, (b, c), strict=True):
            assert re.search(f"audit.change .*admit node {node_id} at {each.node_listener}", audit)

        await a.kill()
        await b.stop()
        assert "cannot create another cluster" in await b.refusal("--init")
        assert await b.start("--join", first) == ids[0]
        assert await d.start("--join", c.token_file) == 4
        assert await a.start("--init") == 1
        await a.token_lists(4)
        for each in (a, b, c, d):
            assert "Traceback" not in each.log()
            assert c.token.secret.hex() not in each.log()


@pytest.mark.long
async def test_wrong_nodes_get_one_line_and_no_id(tmp_path: Path) -> None:
    async with machines(tmp_path, "abx") as (a, b, x):
        await concurrently([a.start("--init"), x.start("--init")])
        stranger = tmp_path / "stranger"
        stranger.write_text(replace(x.token, addresses=a.token.addresses).text)
        assert f"{a.node_listener} belongs to cluster" in await b.refusal("--join", stranger)
        for address, reason in (
            (f"{HOST}:{reserve_port()}", "connection refused"),
            (a.node_listener, "another node"),
        ):
            line = await b.refusal("--join", a.token_file, "--set", f"advertised.node.listener={address}")
            assert f"cannot reach this node at {address}: {reason}" in line
        assert "belongs to the node at" in await b.refusal("--join", a.token_file, "--node-id", 1)
        assert "address already in use" in await b.refusal(
            "--join", a.token_file, "--node-listener", x.node_listener
        )
        assert await b.start("--join", a.token_file) == 2

        await b.stop()
        assert "and the join token is for cluster" in await b.refusal("--join", x.token_file)
        await until(partial(ask, "brokers", "unregister", 2, "--execute", *plain(a)))
        with pytest.raises(StartError):
            await b.start("--join", a.token_file)
        assert "node 2 was removed from the cluster" in b.complaint()
        assert "broker.rejoin.epoch" not in b.log()
        shutil.rmtree(b.data)
        assert await b.start("--join", a.token_file) == 3
        assert "peer=-1" not in a.log() + b.log()


async def test_an_unregistered_node_leaves_the_quorum_and_the_autopilot_at_once(tmp_path: Path) -> None:
    async with machines(tmp_path, "ab") as (a, b):
        await a.start("--init")
        await b.start("--join", a.token_file)
        await b.stop()
        await until(partial(ask, "brokers", "unregister", 2, "--execute", *plain(a)))
        assert (await ask("quorum", *plain(a)))["observers"] == []
        assert [each["node_id"] for each in (await ask("autopilot", *plain(a)))["nodes"]] == [1]


@pytest.mark.long
async def test_replicas_share_one_line_and_an_empty_first_replica_returns(tmp_path: Path) -> None:
    async with machines(tmp_path, "abc") as (a, b, c):
        token = tmp_path / "token"
        token.write_text(await kraft("join-token", "create", *(each.node_listener for each in (a, b, c))))
        line = "--init", "--join", token
        ids = await concurrently([each.start(*line) for each in (a, b, c)])
        assert (ids[0], sorted(ids)) == (1, [1, 2, 3])
        await voters_are(3, *plain(b))
        await kraft("topics", "create", "orders", "--replication-factor=3", TIMEOUT, *plain(b))
        await kraft("produce", "orders", "first order", TIMEOUT, *plain(b))

        await a.kill()
        shutil.rmtree(a.data)
        assert await a.start(*line) == 1
        assert "first order" in await records(*plain(a))


async def test_a_configured_cluster_gets_a_token(tmp_path: Path) -> None:
    secret = {"KRAFT_CLUSTER_SECRET": "0" * 16}
    async with machines(tmp_path, "abc") as (a, b, c):
        voters = "--controller-quorum-voters", f"1@{a.node_listener},2@{b.node_listener}"
        await concurrently(
            [each.start("--node-id", n, *voters, environment=secret) for n, each in ((1, a), (2, b))]
        )
        await write_record(*plain(a))
        await kraft("features", "upgrade", "kraft.version", "--execute", TIMEOUT, *plain(a))

        async def are_dynamic() -> bool:
            return all("quorum.voters" in each.log() for each in (a, b))

        await until(are_dynamic)
        await kraft("configs", "set", "--cluster", "autopilot.enable=true", "--yes", TIMEOUT, *plain(a))
        await a.stop()
        assert await a.start("--init", environment=secret) == 1
        assert await c.start("--join", a.token_file) == 3
        await voters_are(3, *plain(a))
        await b.stop()
        assert await b.start("--join", a.token_file) == 2
        assert "first order" in await records(*plain(b))


async def test_the_first_password_of_admin_leaves_the_disk(tmp_path: Path) -> None:
    async with machines(tmp_path, "ab", "SASL_SSL") as (a, b):
        await a.start("--init", "--secure")
        assert (a.data / "__cluster_metadata-0").stat().st_mode & 0o777 == 0o700
        clients = shutil.move(a.data / "clients", tmp_path / "clients")
        await a.stop()
        await a.start("--init", "--secure")
        assert not (a.data / "clients").exists()

        password = tmp_path / "password"
        password.write_text("another password")
        login = "--command-config", clients / "admin.properties"
        await kraft("users", "set", "admin", "--password-file", password, "--yes", TIMEOUT, *login)

        async def has_forgotten() -> bool:
            return not read_membership(str(a.data)).secrets.admin_password

        await until(has_forgotten)
        await b.start("--join", a.token_file)
        assert not (b.data / "clients").exists()
        assert "admin=" not in b.log()
        assert not read_membership(str(b.data)).keeps_defaults


@pytest.mark.parametrize("secure", [False, True])
async def test_a_single_node_becomes_a_cluster(secure: bool, tmp_path: Path) -> None:
    async with machines(tmp_path, "ab", "CLIENTS") as (a, b):
        secret = {"KRAFT_CLUSTER_SECRET": "0" * 16} if secure else {}
        await a.start("--node-id", 7, environment=secret)
        await write_record(*plain(a))
        if not secure:
            assert "without --init" in await kraft("join-token", "rotate", TIMEOUT, *plain(a), status=1)
        await a.stop()
        assert await a.start("--init", *["--secure"] * secure, environment=secret) == 7
        assert await b.start("--join", a.token_file) == 1
        assert "first order" in await records(*(as_admin if secure else plain)(b))


async def test_a_secure_cluster_issues_certificates_without_its_first_node(tmp_path: Path) -> None:
    async with machines(tmp_path, "abcd", "SASL_SSL") as (a, b, c, d):
        await a.start("--init", "--secure")
        await kraft("users", "list", TIMEOUT, *as_admin(a))
        forged = tmp_path / "forged"
        forged.write_text(replace(a.token, authority="0" * 64).text)
        assert "authority is not the one" in await b.refusal("--join", forged)
        await concurrently([each.start("--join", a.token_file) for each in (b, c)])
        await voters_are(3, *as_admin(b))
        await c.token_lists(3)
        await kraft("topics", "create", "orders", TIMEOUT, *as_admin(b))  # the third vote is committed then

        await a.kill()
        shutil.rmtree(a.data)
        assert await d.start("--join", c.token_file) == 4
        await d.stop()
        expired = CertificateFolder(d.data / "certificates", datetime.now(UTC) - timedelta(minutes=9))
        expired.issue("node", "node", [HOST], days=0)
        assert await d.start("--join", "gone") == 4

        running = CertificateFolder(c.data / "certificates", datetime.now(UTC))
        soon = running.issue("node", "node", [HOST, *LOOPBACK], days=60).expires
        assert (await ask("join-token", "rotate", *as_admin(d)))["generation"] > 0

        async def has_renewed() -> bool:
            return running.read("node", "node").expires > soon and "tls.reloaded" in c.log()

        await until(has_renewed)
        assert not any("config.warning" in each.log() for each in (b, c, d))
        stored = read_membership(str(b.data)).secrets
        key = (b.data / "certificates/ca.key").read_text().splitlines()[1]
        logs = "".join(each.log() for each in (a, b, c, d))
        for secret in (stored.link_secret, stored.admin_password, stored.first_token.hex(), key):
            assert secret not in logs


async def test_the_doctors_advice_replaces_an_ending_authority_also_on_a_node_that_was_off(
    tmp_path: Path,
) -> None:
    async with machines(tmp_path, "ab", "SASL_SSL") as (a, b):
        old = CertificateFolder(a.data / "certificates", datetime.now(UTC)).make_authority(days=20)
        await a.start("--init", "--secure")
        await b.start("--join", a.token_file)
        await b.stop()

        async def advice() -> list[str]:
            findings = (await ask("doctor", "--observe=0", *as_admin(a)))["findings"]
            return [each["advice"] for each in findings if each["rule"] == "certificate-expires"]

        (text,) = await advice()
        command = text.partition("`kraft ")[2].partition("`")[0].replace("DATA", str(a.data)).split()
        await kraft(*command, "--wait=0", "--yes")

        await until(a.log, lambda log: "next=none" in log)
        await until(advice, lambda texts: not texts)  # the listeners load the new files later
        b.bootstrap = f"{HOST}:{reserve_port()}"
        await b.start("--join", a.token_file)
        assert f"={b.bootstrap}" in (b.data / "clients/admin.properties").read_text()
        of_b = CertificateFolder(b.data / "certificates", old.expires)
        await until(of_b.issuing_chain, lambda chain: old.certificate not in chain)  # after the node is ready
        await kraft("users", "list", TIMEOUT, *as_admin(b))
        key = (a.data / "certificates/ca.key").read_bytes().splitlines()[1]
        await until(
            lambda: {path.name for each in (a, b) for path, data in each.files().items() if key in data},
            lambda holders: holders == {"ca.key"},
            despite=(FileNotFoundError,),
        )


async def test_a_node_whose_authority_has_ended_fails_its_probes_until_the_rollover(tmp_path: Path) -> None:
    async with machines(tmp_path, "a", "SASL_SSL") as (a,):
        past = CertificateFolder(a.data / "certificates", datetime.now(UTC) - timedelta(days=9))
        past.make_authority(days=1)
        past.issue("node", "node", [HOST])
        starting = asyncio.create_task(a.start("--init", "--secure"))
        port = int(a.node_listener.rpartition(":")[2])
        await until_ready(
            port, expect=["a certificate of node 1 is not valid at the node's date. See the node's log"]
        )
        async with aiohttp.ClientSession() as http, http.get(f"http://{a.node_listener}/health") as health:
            assert health.status == 503
        await kraft("certificates", "rollover", "start", "--yes", "--dir", past.path)
        await starting
        await until_ready(port)
        await kraft("users", "list", TIMEOUT, *as_admin(a))


async def test_a_serving_broker_whose_only_certificate_has_ended_is_not_healthy(tmp_path: Path) -> None:
    """The node's own links have no TLS here, so only the certificate fails the probe."""
    past = CertificateFolder(tmp_path / "certificates", datetime.now(UTC) - timedelta(days=9))
    ended = past.issue("node", "node", [HOST], days=1)
    flags = "--set", "ssl.keystore.type=PEM", "--set", f"ssl.keystore.location={ended.path}"
    async with machines(tmp_path, "a", "SSL") as (a,):
        await a.start("--node-id", 1, *flags, environment={"KRAFT_CLUSTER_SECRET": "0" * 16})
        async with aiohttp.ClientSession() as http, http.get(f"http://{a.node_listener}/health") as health:
            assert health.status == 503
