"""A node knows who it is after any damage to one identity file."""

import random

import pytest
from msgspec.structs import replace

from kraft.server.format_marker import FormatMarker
from kraft.server.joining.membership import (
    ClusterSecrets,
    MembershipFile,
    keep_membership_copy,
    read_membership,
    write_membership,
)
from logstore.checkpoints import (
    MetaProperties,
    MetaPropertiesError,
    read_meta_properties,
    write_meta_properties,
)
from logstore.disk.memory import MemoryStorage
from metadata.image import EMPTY_IMAGE
from metadata.levels import CLUSTER_VERSION, Level

META = "/data/meta.properties"


def start(storage, level=Level.RESTORABLE_TABLES):
    FormatMarker(storage, ["/data"]).note(replace(EMPTY_IMAGE, features={CLUSTER_VERSION: level.value}))


def texts(storage):
    return {f"/data/{name}": storage.read_text(f"/data/{name}") for name in storage.list("/data")}


@pytest.fixture
def disk():
    storage = MemoryStorage(random.Random(0))
    storage.make_directory("/data")
    write_meta_properties(storage, "/data", MetaProperties(1, "cluster", "directory"))
    return storage


@pytest.mark.parametrize("path", [META, f"{META}.copy"])
def test_each_flipped_bit_is_repaired(disk, path):
    start(disk)
    owner = read_meta_properties(disk, "/data")
    files = texts(disk)
    for bit in range(8 * len(files[path])):
        disk.flip_bit(path, bit)
        assert read_meta_properties(disk, "/data") == owner
        start(disk)
        assert texts(disk) == files


def test_the_copy_does_not_undo_an_edit(disk):
    start(disk)
    disk.write_text_atomically(META, disk.read_text(META).replace("=cluster", "=another"))
    assert read_meta_properties(disk, "/data").cluster_id == "another"


def test_a_missing_file_is_repaired_and_only_both_missing_mean_a_new_directory(disk):
    start(disk)
    owner = read_meta_properties(disk, "/data")
    files = texts(disk)
    disk.remove(META)
    assert read_meta_properties(disk, "/data") == owner
    start(disk)
    assert texts(disk) == files
    disk.remove(META)
    disk.flip_bit(f"{META}.copy", 200)
    with pytest.raises(MetaPropertiesError):
        read_meta_properties(disk, "/data")
    disk.remove(f"{META}.copy")
    assert read_meta_properties(disk, "/data") is None


def test_no_copy_is_written_while_an_earlier_release_may_return(disk):
    start(disk, Level.RECORDED_DELETIONS)
    assert texts(disk).keys() == {META}


def test_a_damaged_membership_is_read_from_its_private_copy(tmp_path):
    directory = str(tmp_path)
    path = tmp_path / "membership.json"
    member = MembershipFile(2, "cluster", ClusterSecrets("secret", b"key", b"token"), "host")
    write_membership(directory, member)
    keep_membership_copy(directory)
    intact = path.read_bytes()
    for damaged in (b"", bytes(len(intact)), intact.replace(b": 2", b": 3"), None):
        if damaged is None:
            path.unlink()
        else:
            path.write_bytes(damaged)
        assert read_membership(directory) == member
        keep_membership_copy(directory)
        assert path.read_bytes() == intact
    assert {file.stat().st_mode for file in tmp_path.iterdir()} == {path.stat().st_mode}
    write_membership(directory, replace(member, node_id=3))
    assert read_membership(directory).node_id == 3
