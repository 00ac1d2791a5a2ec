"""`kraft-node run --restore`, on real nodes."""

import re
import shutil
from uuid import UUID

import msgspec
import pytest

import kraft as sdk
from kraft.server.joining.membership import read_membership
from kraft.server.object_store.opening import open_store
from kraft.server.object_store.reading import read_catalog
from kraft.server.object_store.secrets import split_metadata
from metadata.image import EMPTY_IMAGE
from metadata.levels import CLUSTER_VERSION, NEWEST_LEVEL
from metadata.records import (
    FeatureLevelRecord,
    PartitionRecord,
    ScramMechanism,
    TopicRecord,
    UserScramCredentialRecord,
)
from metadata.replay import replay
from replication.backups.catalog import Catalog, encode_catalog
from replication.backups.fresh_ids import MARGIN
from replication.backups.names import CatalogName
from tests.admin.support import isolate
from tests.joining.nodes import ask, kraft, machines
from tests.joining.test_joining_nodes import TIMEOUT, as_admin, plain, records, write_record
from tests.mirrors.sides import SETTINGS
from tests.waiting import until

pytestmark = pytest.mark.cluster

KEY = "ab" * 32
WITH_KEY = f"--set=object.storage.secrets.key={KEY}"
USER = UserScramCredentialRecord("shop", ScramMechanism.SHA_512, b"salt", b"stored", b"server", 4096)


@pytest.fixture(autouse=True)
def own_home(monkeypatch, tmp_path):
    isolate(monkeypatch, tmp_path)


def backing_up(folder):
    return [
        f"--set={key}={value}" for key, value in (SETTINGS | {"object.storage.url": folder.as_uri()}).items()
    ]


def put_catalog(folder, number, *metadata, key=KEY, is_whole=True):
    name = CatalogName(number, 1_700_000_000_000 + number, "a", is_whole)
    image = replay(EMPTY_IMAGE, [FeatureLevelRecord(CLUSTER_VERSION, NEWEST_LEVEL), *metadata], 0)
    (path := folder / str(name)).parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(encode_catalog(Catalog(name, "origin", {}, *split_metadata(image, key))))
    return path


async def take_tasks(machine):
    taken = []

    async def take(task):
        taken.append(task.value)

    async with (
        sdk.connect(machine.data / "clients/admin.properties") as k,
        k.topic("orders", value=str).queue("work") as queue,
    ):
        await queue.handle(take, until_end=True)
    return taken


async def check_schema_ids(machine, schema, old_id):
    """The old schema keeps its id. A new schema gets no id that the origin may have given since."""
    assert (await ask("schemas", "register", "same-value", schema, *as_admin(machine)))["id"] == old_id
    schema.write_text('"long"')
    assert (await ask("schemas", "register", "new-value", schema, *as_admin(machine)))["id"] > old_id + MARGIN
    assert '"Ada"' in await kraft("consume", "names", "--exit", "--format=avro", TIMEOUT, *as_admin(machine))


async def test_a_secure_cluster_comes_back_with_all_that_it_had(tmp_path):
    bucket = tmp_path / "bucket"
    password = tmp_path / "password"
    schema = tmp_path / "name.avsc"
    password.write_text("a password of the shop")
    schema.write_text('"string"')
    views = (
        "acls list",
        "quotas list",
        "users list",
        "schemas get names-value",
        "configs get --topic orders",
    )
    group = "consume", "orders", "--group=audit", "--exit", TIMEOUT
    async with machines(tmp_path, "az", "CLIENTS") as (a, z):
        await a.start("--init", "--secure", WITH_KEY, *backing_up(bucket))
        await write_record(*as_admin(a))
        assert "first order" in await kraft(*group, *as_admin(a))
        assert await take_tasks(a) == ["first order"]
        for line in (
            "produce orders second",
            f"users set shop --password-file {password} --yes",
            "acls create --principal shop --operation read --topic orders",
            "acls create --principal shop --operation alter --cluster",
            "quotas set --user shop producer_byte_rate=10MiB",
            "configs set --topic orders retention.ms=30d",
            f"schemas register names-value {schema}",
            "topics create names",
            'produce names "Ada" --format avro',
            "backups create --execute",
        ):
            await kraft(*line.split(), TIMEOUT, *as_admin(a))
        before = [await kraft(*view.split(), TIMEOUT, *as_admin(a)) for view in views]
        old_id = (await ask("schemas", "register", "names-value", schema, *as_admin(a)))["id"]
        await a.kill()

        flags = "--init", "--restore", bucket.as_uri(), WITH_KEY
        assert "logins, TLS, ACLs. Add --secure" in await z.refusal(*flags)
        await z.start(*flags, "--secure", *backing_up(tmp_path / "next"))
        await until(z.log, lambda log: "restore.finished" in log)
        assert (await kraft(*group, "--template=<%s>", *as_admin(z))).count("<") == 1
        assert await take_tasks(z) == ["second"]
        assert [await kraft(*view.split(), TIMEOUT, *as_admin(z)) for view in views] == before
        await check_schema_ids(z, schema, old_id)

        own = (z.data / "clients/admin.properties").read_text()
        own = own.replace(read_membership(str(z.data)).secrets.admin_password, password.read_text())
        (login := z.data / "clients/shop.properties").write_text(
            re.sub(r'(username="?)admin', r"\1shop", own)
        )
        login.write_text(login.read_text().replace(str(z.data), str(a.data)))  # the old cluster's ca.pem
        assert f"{a.data}/certificates/ca.pem" in login.read_text()
        assert "second" in await records("--command-config", str(login))
        for source, need in (("secret", "READ on topic secret"), ("orders", "WRITE on topic copy")):
            line = f"backups restore {source} --as copy --command-config {login}"
            assert need in await kraft(*line.split(), TIMEOUT, status=5)


async def test_a_restore_takes_the_newest_authority_unless_told_to_make_one(tmp_path):
    bucket = tmp_path / "bucket"
    async with machines(tmp_path, "ayz", "CLIENTS") as (a, y, z):
        await a.start("--init", "--secure", WITH_KEY, *backing_up(bucket))
        created = await ask("backups", "create", "--execute", *as_admin(a))
        await kraft("certificates", "rollover", "start", "--dir", a.data / "certificates")
        await a.stop()
        trusted = (a.data / "certificates/ca.pem").read_text()
        assert trusted.count("BEGIN CERTIFICATE") == 2
        secret_line = (a.data / "certificates/ca.key").read_bytes().splitlines()[1]
        for path in bucket.glob("catalogs/*"):
            assert secret_line not in msgspec.msgpack.encode(await read_catalog_file(path))

        flags = "--init", "--secure", "--restore", bucket.as_uri(), WITH_KEY
        await y.start(*flags, f"--at={created['restore_point']['number']}")
        assert (y.data / "certificates/ca.pem").read_text() == trusted
        assert secret_line not in (y.data / "restore.json").read_bytes()
        await y.kill()
        await z.start(*flags, "--set=restore.new.authority=true")
        assert (z.data / "certificates/ca.pem").read_text() not in trusted


async def read_catalog_file(path):
    return await read_catalog(await open_store(path.parents[1].as_uri(), {}), f"catalogs/{path.name}")


async def test_a_restore_waits_for_brokers_and_the_same_line_starts_the_node_again(tmp_path):
    bucket = tmp_path / "bucket"
    async with machines(tmp_path, "ayz") as (a, y, z):
        await a.start("--init", *backing_up(bucket))
        await write_record(*plain(a))
        await kraft("backups", "create", "--execute", TIMEOUT, *plain(a))
        flags = "--init", "--restore", bucket.as_uri(), "--at=now", "--set=restore.min.brokers=3"
        await y.start(*flags)
        await y.kill()
        await kraft("produce", "orders", "too late", TIMEOUT, *plain(a))
        await kraft("backups", "create", "--execute", TIMEOUT, *plain(a))
        await a.stop()
        assert "has data" in await a.refusal(*flags)
        assert "Another restore needs an empty directory" in await y.refusal(*flags, "--at=1")

        await y.start(*flags)
        await z.start("--join", y.token_file, "--processes=2")
        await until(y.log, lambda log: "restore.finished" in log)
        await y.kill()
        shutil.rmtree(bucket)
        await y.start(*flags)
        found = await records(*plain(y))
        assert "first order" in found
        assert "too late" not in found


async def test_bad_input_gets_one_line_and_leaves_no_directory(tmp_path):
    bucket = tmp_path / "bucket"
    put_catalog(bucket, 1)
    put_catalog(bucket, 2).write_bytes(b"short")
    put_catalog(bucket, 3).write_bytes(b"KRFTCTLG\0\0\0\x09" + bytes(9))
    put_catalog(bucket, 4, FeatureLevelRecord(CLUSTER_VERSION, NEWEST_LEVEL + 1))
    put_catalog(bucket, 5, USER, key=None)
    put_catalog(bucket, 6, USER)
    put_catalog(bucket, 7, is_whole=False)
    topic = TopicRecord("../outside", UUID(int=9)), PartitionRecord(0, UUID(int=9), (1,), (1,), 1, 0, 0)
    put_catalog(tmp_path / "forged", 1, *topic)
    flags = "--init", "--restore", bucket.as_uri()
    async with machines(tmp_path, "z") as (z,):
        for flag, words in {
            f"--restore={tmp_path.as_uri()}": "has no backup",
            f"--restore={tmp_path.as_uri()}/forged": "a topic has an illegal name",
            "--restore=": "is empty",
            "--restore=shop": "s3://",
            "--at=2": "Use --at 1.",
            "--at=3": "use the newer release",
            "--at=4": "newer release",
            "--at=5": "its cluster had no object.storage.secrets.key",
            "--at=6": "is not set. To continue without the secrets, set restore.without.secrets=true.",
            "--at=8": "choose from 1 to 7",
            "--at=2020-01-01": "the oldest restore point is 1, from 2023-11-14T22:13:20.001Z",
            "--at=soon": "neither a number nor a time",
            WITH_KEY.replace(KEY, "cd" * 32): "is not the key",
            f"--set=object.storage.url={bucket.as_uri()}/": "is the backup itself",
        }.items():
            assert words in await z.refusal(*flags, flag)
            assert not z.data.exists()
        await z.start(*flags, "--set=restore.without.secrets=true", "--processes=2")
        assert "--at 7 takes the partial point" in z.log()
        assert "Raise retention.ms to keep them" in z.log()
        assert "shop" not in await kraft("users", "list", TIMEOUT, *plain(z))
