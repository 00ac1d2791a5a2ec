"""A restore point costs about what is new: it repeats neither idle partitions nor idle producers."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from chaos.bucket.cluster import scripted_cluster
from kafkawire.records import build_batch
from logstore.log import Origin
from logstore.producers.producers import ProducerState
from logstore.producers.snapshots import decode_snapshot, encode_snapshot
from logstore.remote.producer_layers import merge_layers, next_layer
from replication.backups.differences import assemble, differences
from tests.bucket.restore.scripts import append, ask, await_logs, back_up, create, restored
from tests.bucket.rounds.scripts import forked
from tests.bucket.upload.leaders import NOW_MS, Leader
from tests.example_counts import scaled
from tests.mirrors.sides import Side


def stored_bytes(store):
    return sum(map(len, store.objects.values()))


@given(st.lists(st.binary(max_size=200), max_size=8), st.data())
@settings(max_examples=scaled(100))
def test_differences_give_the_bytes_back(pieces, data):
    base = b"".join(pieces)
    new = b"".join(data.draw(st.permutations([*pieces[1:], b"new"])))
    assert assemble(base, differences(base, new), len(new)) == new
    with pytest.raises(ValueError, match="exceeds"):
        assemble(base, differences(base, new), len(new) - 1)


def test_layers_follow_producers_that_come_change_and_expire():
    chance = random.Random(1)
    epochs = dict.fromkeys(range(200), 0)
    layers = []
    for round_number in range(300):
        for producer_id in chance.sample(range(300), chance.choice((0, 1, 5))):
            if epochs.pop(producer_id, None) is None or chance.random() < 0.5:
                epochs[producer_id] = round_number
        layer = next_layer(layers, encode_snapshot(ProducerState(*item) for item in epochs.items()))
        layers[layer.kept :] = [layer.content] if layer.content else []
        assert {state.producer_id: state.epoch for state in decode_snapshot(merge_layers(layers))} == epochs
        assert len(layers) <= 9


def test_a_round_uploads_only_the_new_producers():
    broker = Leader()
    replica = broker.host()

    def write_once(producer_id):
        batch = build_batch(
            [(NOW_MS, None, b"v")], producer_id=producer_id, producer_epoch=0, base_sequence=0
        )
        replica.append(batch, 1, 0.0, NOW_MS, Origin.COORDINATOR)

    for producer_id in range(900):
        write_once(producer_id)
    broker.round()
    before = stored_bytes(broker.store)
    for producer_id in range(900, 920):
        write_once(producer_id)
        broker.round()
    assert (stored_bytes(broker.store) - before) / 20 < 500
    layers = [broker.store.read(layer) for layer in replica.log.remote.producer_layers]
    assert len(decode_snapshot(merge_layers(layers))) == 920


def with_many_partitions():
    cluster = scripted_cluster(brokers=1)
    for number in range(100):
        create(cluster, f"idle-{number}")
        append(cluster, f"idle-{number}", b"once")
    create(cluster, "busy")
    back_up(cluster)
    return cluster


@pytest.mark.cluster
@forked
def test_catalogs_do_not_repeat_idle_partitions_and_get_over_a_lost_base():
    cluster = with_many_partitions()
    before = stored_bytes(cluster.store)
    for _ in range(20):
        append(cluster, "busy", b"new")
        back_up(cluster)
    assert (stored_bytes(cluster.store) - before) / 20 < 1500
    del cluster.store.objects[cluster.catalog.base.object_name]
    append(cluster, "busy", b"new")
    back_up(cluster)
    await_logs(second := restored(cluster))
    ask(second, Side.has, "idle-7", {0: b"once"})
    ask(second, Side.has, "busy", dict.fromkeys(range(21), b"new"))
