"""The broker's own reader of manifests, with fastavro as the oracle."""

import contextlib
import io
import sys

import fastavro

from kraft.server.object_store.manifests import live_paths
from tests.iceberg.test_upkeep import Scene


async def upserted():
    scene = Scene(has_upserts=True)
    await scene.commit(*((b"%d" % key, "first") for key in range(10)))
    for text in ("second", "third", None):
        await scene.commit((b"1", text))
    return scene


def manifests_of(scene):
    return [data for name, data in scene.files.items() if name.endswith(".avro")]


async def test_the_paths_are_those_that_fastavro_reads_however_the_blocks_are_cut():
    for data in manifests_of(await upserted()):
        entries = list(reader := fastavro.reader(io.BytesIO(data)))
        fastavro.writer(in_one_block := io.BytesIO(), reader.writer_schema, entries, codec="deflate")
        live = (entry for entry in entries if entry.get("status") != 2)
        expected = [entry.get("manifest_path") or entry["data_file"]["file_path"] for entry in live]
        assert live_paths(data) == live_paths(in_one_block.getvalue()) == expected


async def test_damage_raises_only_value_error():
    for data in manifests_of(await upserted())[-2:]:
        for position, byte in list(enumerate(data))[::7]:
            with contextlib.suppress(ValueError):
                live_paths(data[:position] + bytes([byte ^ 1 << position % 8]) + data[position + 1 :])


async def test_a_broker_without_the_extra_expires_files(monkeypatch):
    scene = await upserted()
    await scene.wait(2 * 3_600_000)
    before = len(scene.files)
    monkeypatch.setitem(sys.modules, "fastavro", None)
    await scene.sweep()
    assert len(scene.files) < before
    assert len(scene.texts()) == 9
