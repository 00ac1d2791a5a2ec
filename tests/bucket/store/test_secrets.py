"""Secrets reach a bucket encrypted, or not at all."""

from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.private.mirrors import MirrorSettings, MirrorSource
from kraft.server.object_store.secrets import metadata_of, split_metadata
from logstore.remote.extents import BucketError, DamagedObjectError
from metadata import records
from metadata.configs.bucket_keys import STORE_KEYS
from metadata.image import EMPTY_IMAGE
from metadata.records import ConfigRecord, ConfigResourceType, ScramMechanism
from metadata.replay import rebuild
from replication.backups.catalog import Catalog
from replication.backups.names import CatalogName
from replication.backups.secret_records import PUBLIC_RECORDS

KEY = "0f" * 32
BROKER = ConfigResourceType.BROKER
PUBLIC = (
    records.MetadataIdRecord(UUID(int=7)),
    ConfigRecord(BROKER, "", "log.retention.ms", "5"),
    records.MirrorRecord("open", MirrorSource("a:1"), "other", MirrorSettings()),
)
SECRET = (
    ConfigRecord(BROKER, "1", "listener.name.ssl.ssl.key.password", "hunter2"),
    ConfigRecord(BROKER, "", "some.plugin.token", "hunter2"),
    records.UserScramCredentialRecord("alice", ScramMechanism.SHA_256, b"s", b"hunter2", b"k", 4096),
    records.DelegationTokenRecord("id", b"hunter2", "User:a", "User:a", (), 1, 3, 2),
    records.JoinTokenRecord(1, b"hunter2"),
    records.MirrorRecord("closed", MirrorSource("a:1", password="hunter2"), "other", MirrorSettings()),
)
OF_STORE = tuple(ConfigRecord(BROKER, "", name, "hunter2") for name in STORE_KEYS)


def catalog_of(chosen, key):
    parts = split_metadata(rebuild(EMPTY_IMAGE, chosen, 9), key)
    assert "hunter2" not in repr(parts)
    return Catalog(CatalogName(1, 2, "a", True), "shop", {}, *parts)


@pytest.mark.parametrize("key", [KEY, "a long and secret pässword"])
def test_the_key_brings_back_all_but_the_stores_own_keys(key):
    catalog = catalog_of(PUBLIC + SECRET + OF_STORE, key)
    assert metadata_of(catalog, key) == rebuild(EMPTY_IMAGE, PUBLIC + SECRET, 9)
    with pytest.raises(BucketError, match=r"^object.storage.secrets.key is not the key with which .*$"):
        metadata_of(catalog, "1f" * 32)


@pytest.mark.parametrize(("written", "read"), [(None, KEY), (KEY, None)])
def test_without_the_key_the_rest_comes_back(written, read):
    catalog = catalog_of(PUBLIC + SECRET, written)
    paused = replace(SECRET[-1], source=MirrorSource("a:1"), settings=MirrorSettings(is_paused=True))
    assert metadata_of(catalog, read) == rebuild(EMPTY_IMAGE, (*PUBLIC, paused), 9)
    assert (catalog.secrets == b"") == (written is None)


def test_a_cluster_without_secrets_lacks_none():
    assert catalog_of(PUBLIC + OF_STORE, None).secrets is None


def test_unreadable_metadata_get_one_line():
    catalog = catalog_of(SECRET, KEY)
    with pytest.raises(DamagedObjectError):
        metadata_of(replace(catalog, metadata=b"x"), KEY)
    with pytest.raises(BucketError, match="newer release"):
        metadata_of(replace(catalog, secrets=b"\x02" + catalog.secrets[1:]), KEY)


def test_each_record_of_a_snapshot_is_public_or_a_known_secret():
    """A new record counts as a secret, so a backup without a key would lack the record."""
    unlisted = {*records.RECORD_TYPES.values()} - PUBLIC_RECORDS - {*map(type, SECRET)}
    only_in_the_log = ("Remove", "Change", "Unregister", "NoOp", "BrokerLogDirs", "PartitionRecord", "MinIsr")
    assert not [kind for kind in unlisted if not any(word in kind.__name__ for word in only_in_the_log)]
