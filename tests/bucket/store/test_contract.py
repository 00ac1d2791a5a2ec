"""All stores behave alike. The tests with SeaweedFS share one server."""

import asyncio
import os
from uuid import UUID, uuid4

import pytest
from crc32c import crc32c

from chaos.harness.stores.proxy import LosingResponses, StoreProxy
from chaos.harness.stores.seaweed import running_seaweed
from chaos.simulation.object_store import MemoryStore
from kafkawire.private.backups import DESCRIBE_BACKUPS
from kafkawire.private.call import Nothing
from kraft.client.admin import Admin
from kraft.server.object_store.opening import open_store
from kraft.server.object_store.owners import check_owner, claim_prefix, owner_name
from kraft.server.object_store.reading import read_catalog, read_extent
from logstore.remote.extents import BucketError, DamagedObjectError, Extent, MissingObjectError
from metadata.configs.bucket_keys import (
    ACCESS_KEY,
    ACCESS_SECRET,
    LAST_ROUND_TIMEOUT,
    STORE_ENDPOINT,
    STORE_OPTIONS,
    STORE_URL,
)
from metadata.configs.restore_keys import RESTORE_URL
from replication.backups.catalog import Catalog, encode_catalog
from replication.backups.names import CatalogName
from tests.bucket.reads.test_remote_fetches import TIERED
from tests.bucket.store.azurite import running_azurite
from tests.mirrors.sides import running_side
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.xdist_group("seaweed")

PREFIX = "a b/100%25 ü+*"
OURS = owner_name("shop", UUID(int=1))
THEIRS = owner_name("shop", UUID(int=2))


@pytest.fixture(scope="module")
def seaweed(tmp_path_factory):
    with running_seaweed(tmp_path_factory.mktemp("seaweed")) as server:
        yield server


@pytest.fixture
def azurite(tmp_path):
    with running_azurite(tmp_path / "azurite") as server:
        yield server


@pytest.fixture(params=["memory", "file", pytest.param("s3", marks=pytest.mark.tools)])
async def store(request, tmp_path):
    if request.param == "memory":
        return MemoryStore()
    if request.param == "file":
        (tmp_path / "a b").mkdir()
        return await open_store(f"{tmp_path.as_uri()}/{PREFIX}/", {})
    server = request.getfixturevalue("seaweed")
    return await open_store(server.url(f"{uuid4().hex}/{PREFIX}/"), server.settings())


async def listed(store, folder="data"):
    return {stored.name: stored.size async for stored in store.list(folder)}


async def test_each_kind_of_buffer_comes_back(store):
    large = os.urandom(9 << 20)
    for number, data in enumerate([b"", bytearray(b"abc"), memoryview(large)[5:50], large]):
        await store.put(f"data/{number}", data)
        assert bytes(await store.get(f"data/{number}")) == bytes(data)


async def test_a_range_ends_with_the_object(store):
    for data in (b"0123456789", b""):
        await store.put(name := f"data/{len(data)}", data)
        for position in (0, 3, 10, 11):
            for size in (None, 0, 4, 1 << 40):
                assert await store.get(name, position, size) == data[position:][:size], (position, size)


async def test_a_listing_has_one_folder_and_a_deletion_passes_over_missing_objects(store):
    assert await listed(store) == {}
    await store.delete(["data/never"])
    for name in ("data/a", "data/b", "data/deep/c", "database/d"):
        await store.put(name, name.encode())
    await store.delete([])
    await store.delete([*(f"data/{number}" for number in range(1001)), "data/b"])
    assert await listed(store) == {"data/a": 6, "data/deep/c": 11}


async def test_a_long_listing_is_whole(store, monkeypatch):
    for module in ("cloud", "directory"):
        monkeypatch.setattr(f"kraft.server.object_store.{module}.NAMES_PER_CALL", 4)
    names = [f"data/{number}" for number in range(13)]
    await asyncio.gather(*(store.put(name, b"x") for name in names))
    assert await listed(store) == dict.fromkeys(names, 1)


@pytest.mark.parametrize(
    ("content", "error", "words"),
    [
        (None, MissingObjectError, "data/a is missing in "),
        (b"0", DamagedObjectError, "data/a is truncated"),
        (b"0123", DamagedObjectError, "data/a is truncated"),
        (b"012x456", DamagedObjectError, "data/a is damaged"),
    ],
)
async def test_a_bad_object_is_named(store, content, error, words):
    if content is not None:
        await store.put("data/a", content)
    with pytest.raises(error, match=words):
        await read_extent([store], Extent("data/a", 2, 4, crc32c(b"2345")))


async def test_a_catalog_is_read_unless_its_format_is_newer(store):
    catalog = Catalog(CatalogName(1, 2, "a", True), "shop", {}, b"")
    await store.put(str(catalog.name), data := encode_catalog(catalog))
    assert await read_catalog(store, str(catalog.name)) == catalog
    await store.put("catalogs/newer", data[:11] + b"\x63" + data[12:])
    with pytest.raises(BucketError, match="has the format 99"):
        await read_catalog(store, "catalogs/newer")


async def test_a_prefix_has_one_owner(store):
    with pytest.raises(BucketError, match="lacks this cluster's marker"):
        await check_owner(store, OURS)
    for step in (claim_prefix, claim_prefix, check_owner):
        await step(store, OURS)
        with pytest.raises(BucketError, match="belongs to another cluster"):
            await step(store, THEIRS)
    assert [*await listed(store, "owners")] == [OURS]


async def test_at_most_one_of_two_racing_claims_succeeds(store):
    owners = (OURS, THEIRS)
    errors = await asyncio.gather(*(claim_prefix(store, owner) for owner in owners), return_exceptions=True)
    winners = [owner for owner, error in zip(owners, errors, strict=True) if error is None]
    assert len(winners) <= 1
    assert [*await listed(store, "owners")] == winners


async def test_a_backup_without_a_marker_is_not_claimed(store):
    await store.put(str(CatalogName(1, 2, "a", True)), b"x")
    with pytest.raises(BucketError, match="backup of an unknown cluster"):
        await claim_prefix(store, OURS)


@pytest.mark.tools
@pytest.mark.parametrize(
    ("url", "changed", "words"),
    [
        ("s3://logs/a", {ACCESS_SECRET: "hunter2"}, "the credentials are wrong"),
        ("s3://logs/a", {ACCESS_KEY: "nobody"}, "the credentials are wrong"),
        ("s3://absent/a", {}, "the bucket does not exist"),
    ],
)
async def test_a_real_servers_refusal_is_named(seaweed, url, changed, words):
    store = await open_store(url, seaweed.settings() | changed)
    with pytest.raises(BucketError, match=f"^cannot list {url}: {words}.*$"):
        await claim_prefix(store, OURS)
    with pytest.raises(BucketError, match=f"^cannot read {url}: {words}.*$"):
        await store.get("data/a")


@pytest.mark.tools
async def test_a_reader_sees_a_put_whose_response_was_lost_and_changes_nothing(seaweed):
    proxy = StoreProxy(seaweed.port)
    url = seaweed.url("lost")
    proxy.fault = LosingResponses()
    async with proxy.listening() as endpoint:
        writer = await open_store(url, seaweed.settings() | {STORE_ENDPOINT: endpoint})
        with pytest.raises(BucketError, match="has closed the connection"):
            await writer.put("data/a", b"x")
    reader = await open_store(url, seaweed.settings("reader"))
    with pytest.raises(BucketError, match=r"cannot write to .* no permission"):
        await reader.put("data/b", b"x")
    with pytest.raises(BucketError, match=r"cannot delete in .* no permission"):
        await reader.delete(["data/a"])
    assert await listed(reader) == {"data/a": 1}


class FlippingProxy(StoreProxy):
    """Changes one bit in each of the next `flips` puts."""

    flips = 0

    async def _respond(self, head, body):
        if self.flips and head.startswith(b"PUT "):
            self.flips = self.flips - 1
            body = bytes([body[0] ^ 1]) + body[1:]
        return await super()._respond(head, body)


@pytest.mark.tools
@pytest.mark.parametrize("options", ["", "checksum_algorithm=sha256", "checksum_algorithm="])
async def test_a_put_that_changes_on_its_way_to_a_real_server_is_sent_again(seaweed, options):
    """SeaweedFS 4.18 verifies neither a checksum nor a signed payload."""
    proxy = FlippingProxy(seaweed.port)
    data = os.urandom(1 << 20)
    async with proxy.listening() as endpoint:
        settings = seaweed.settings() | {STORE_ENDPOINT: endpoint, STORE_OPTIONS: options}
        store = await open_store(seaweed.url(uuid4().hex), settings)
        await store.put("data/first", data)
        proxy.requests = 0
        await store.put("data/first", data)
        assert proxy.requests == 1
        proxy.flips = 1
        await store.put("data/a", data)
        assert bytes(await store.get("data/a")) == data
        assert await listed(store) == {"data/first": len(data), "data/a": len(data)}


@pytest.mark.tools
async def test_a_restored_cluster_serves_a_tiered_topic_to_its_end(seaweed, tmp_path):
    url = seaweed.url("tiered")
    values = [b"%03d," % number * 100_000 for number in range(12)]
    keys = seaweed.settings() | {STORE_URL: url}
    async with running_side(tmp_path / "origin", 1, keys) as old_cluster:
        await until(lambda: old_cluster.call(DESCRIBE_BACKUPS, Nothing()), lambda status: status.url)
        await Admin(old_cluster.client).create_topic(
            "old", partitions=1, replication_factor=1, configs=TIERED
        )
        for value in values:
            await old_cluster.append("old", value)
        await old_cluster.kraft(f"backups create --execute --timeout {PATIENCE}")
    keys = seaweed.settings("reader") | {RESTORE_URL: url}
    async with running_side(tmp_path / "restored", 1, keys) as restored:
        await restored.append("old", b"new")
        await restored.has("old", dict(enumerate([*values, b"new"])))
    assert sum(path.stat().st_size for path in tmp_path.glob("restored/*/old-0/*.log")) in range(1, 1000)


@pytest.mark.tools
@pytest.mark.parametrize("server_name", ["seaweed", "azurite"])
async def test_a_deleted_topic_and_then_the_cluster_come_back_from_a_real_server(
    server_name, request, tmp_path
):
    server = request.getfixturevalue(server_name)
    url = server.url("disaster")
    values = dict(enumerate([os.urandom(900_000), b"small", b"sent just before the deletion"]))
    patient = {LAST_ROUND_TIMEOUT: str(round(PATIENCE * 1000))}
    async with running_side(
        tmp_path / "origin", 1, server.settings() | patient | {STORE_URL: url}
    ) as old_cluster:
        await old_cluster.kraft(f"backups create --execute --timeout {PATIENCE}")
        await Admin(old_cluster.client).create_topic("orders", partitions=1, replication_factor=1)
        for value in values.values():
            await old_cluster.append("orders", value)
        await old_cluster.kraft(f"topics delete orders --timeout {PATIENCE}")
        await old_cluster.kraft(f"backups restore orders --execute --timeout {PATIENCE}")
        await old_cluster.has("orders", values)
        await old_cluster.kraft(f"backups create --execute --timeout {PATIENCE}")
        await old_cluster.kraft(f"backups verify --timeout {PATIENCE}")
    async with running_side(tmp_path / "restored", 1, server.settings() | {RESTORE_URL: url}) as restored:
        await restored.has("orders", values)
