"""Real nodes found and join a cluster as controllers and as brokers."""

import shutil
import socket
from functools import partial

import pytest

from kraft.launch.children import concurrently
from tests.admin.support import isolate
from tests.bucket.restore.test_restoring_nodes import WITH_KEY, backing_up
from tests.joining.nodes import HOST, ask, kraft, machines
from tests.joining.test_joining_nodes import TIMEOUT, as_admin, plain, records, voters_are, write_record
from tests.waiting import until

pytestmark = pytest.mark.cluster

CONTROLLER = "--role=controller"
BROKER = "--role=broker"


@pytest.fixture(autouse=True)
def own_home(monkeypatch, tmp_path):
    isolate(monkeypatch, tmp_path)


def listens_for_clients(machine):
    with socket.socket() as probe:
        return probe.connect_ex((HOST, int(machine.bootstrap.rpartition(":")[2]))) == 0


async def test_three_secure_controllers_and_brokers_outlive_their_first_controller(tmp_path):
    async with machines(tmp_path, "abcxyz", "CLIENTS") as (a, b, c, x, y, z):
        assert await a.start(CONTROLLER, "--init", "--secure") == 1
        assert [await node.start(CONTROLLER, "--join", a.token_file) for node in (b, c)] == [2, 3]
        await concurrently([node.start(BROKER, "--join", a.token_file) for node in (x, y, z)])
        admin = as_admin(x)
        await voters_are(3, *admin)
        quorum = await ask("quorum", *admin)
        assert sorted(voter["node_id"] for voter in quorum["voters"]) == [1, 2, 3]
        await write_record(*admin)
        for controller in (a, b, c):
            await controller.token_lists(6)
            assert not listens_for_clients(controller)
            assert not (controller.data / "clients").exists()
        assert not any(" WARN" in node.log() for node in (a, b, c, x, y, z))

        await a.kill()
        shutil.rmtree(a.data)
        await kraft("produce", "orders", "second order", TIMEOUT, *admin)
        assert await a.start(CONTROLLER, "--join", y.token_file) == 1

        async def has_its_vote_again():
            voters = (await ask("quorum", *admin) or quorum)["voters"]
            new_ids = {voter["directory_id"] for voter in voters} - {
                voter["directory_id"] for voter in quorum["voters"]
            }
            return len(voters) == 3 and len(new_ids) == 1

        await until(has_its_vote_again)

        await b.stop()
        assert "belongs to a controller" in await b.refusal(BROKER)
        assert await b.start() == 2
        assert not listens_for_clients(b)
        assert (await records(*as_admin(z))).splitlines() == ["first order", "second order"]


async def test_a_broker_is_drained_and_its_replicas_move_to_a_new_broker(tmp_path):
    async with machines(tmp_path, "axy") as (a, x, y):
        await a.start(CONTROLLER, "--init", "--set=autopilot.stabilization.ms=0")
        assert await x.start(BROKER, "--join", a.token_file) == 2
        await kraft("topics", "create", "orders", "--replication-factor=1", TIMEOUT, *plain(x))
        await kraft("produce", "orders", "first order", TIMEOUT, *plain(x))
        assert await y.start(BROKER, "--join", x.token_file) == 3
        await kraft("brokers", "drain", 2, "--execute", "--yes", TIMEOUT, *plain(y))
        await x.stop()
        await until(partial(ask, "brokers", "unregister", 2, "--execute", *plain(y)))
        assert "first order" in await records(*plain(y))
        assert len((await ask("quorum", *plain(y)))["voters"]) == 1


async def test_the_first_controller_passes_a_restore_on_to_the_brokers(tmp_path):
    bucket = tmp_path / "bucket"
    async with machines(tmp_path, "oabx", "CLIENTS") as (old, a, b, x):
        await old.start("--init", "--secure", WITH_KEY, *backing_up(bucket))
        await write_record(*as_admin(old))
        await kraft("backups", "create", "--execute", TIMEOUT, *as_admin(old))
        await old.stop()

        restore = "--restore", bucket.as_uri(), WITH_KEY
        assert "lacks security settings" in await a.refusal(CONTROLLER, "--init", *restore)
        await a.start(CONTROLLER, "--init", "--secure", *restore)
        await a.stop()
        await a.start()
        await b.start(CONTROLLER, "--join", a.token_file)
        await x.start(BROKER, "--join", b.token_file, WITH_KEY)

        assert "first order" in await records(*as_admin(x))
        assert (x.data / "certificates/ca.pem").read_text() == (old.data / "certificates/ca.pem").read_text()


async def test_a_controller_without_a_membership_refuses_a_restore(tmp_path):
    async with machines(tmp_path, "a") as (a,):
        refusal = await a.refusal(CONTROLLER, "--node-id=1", "--restore", tmp_path.as_uri())
        assert "Pass --restore to the brokers" in refusal
