"""A `SharedMap` behaves like a copied dict, and no later version changes an earlier one."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kafkawire import shared_map
from kafkawire.shared_map import EMPTY_MAP, MapWriter, SharedMap, changed_keys, keys_unlike
from tests.counted_calls import calls_of
from tests.example_counts import scaled

KEYS = range(12)
batches = st.lists(st.lists(st.tuples(st.sampled_from(KEYS), st.none() | st.integers(0, 2))), max_size=6)


@settings(max_examples=scaled(200))
@given(batches)
def test_every_version_equals_its_dict_and_any_two_versions_can_be_compared(batches):
    versions = [(EMPTY_MAP, {})]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(shared_map, "PAGE_SIZE", 3)
        for batch in batches:
            writer = MapWriter(versions[-1][0])
            model = dict(versions[-1][1])
            for key, value in batch:
                if value is None:
                    writer.remove(key)
                    model.pop(key, None)
                else:
                    writer.set(key, value)
                    model[key] = value
            versions.append((writer.result, model))
    for shared, model in versions:
        assert list(shared.items()) == list(model.items())
        assert (list(shared), list(shared.values())) == (list(model), list(model.values()))
        assert len(shared) == len(model)
        assert [(key in shared, shared.get(key, -1)) for key in KEYS] == [
            (key in model, model.get(key, -1)) for key in KEYS
        ]
        for other, other_model in versions:
            assert keys_unlike(shared, other) == [key for key in model if model[key] != other_model.get(key)]
            differing = [key for key in KEYS if model.get(key) != other_model.get(key)]
            assert sorted(changed_keys(shared, other)) == differing
            assert (shared == other) == (shared == other_model) == (not differing)


def test_a_writer_without_changes_returns_its_base():
    base = SharedMap.of([("a", 1)])
    writer = MapWriter(base)
    writer.remove("b")
    assert writer.result is base


def test_a_missing_key_raises_key_error():
    with pytest.raises(KeyError, match="b"):
        SharedMap.of([("a", 1)])["b"]


def test_short_lived_keys_leave_no_cost_behind():
    def compared(shared):
        writer = MapWriter(shared)
        writer.set("kept", 2)
        return calls_of(lambda: changed_keys(shared, writer.result)), len(writer.result._pages)

    fresh = SharedMap.of([("kept", 1)])
    churned = fresh
    for number in range(1000):
        writer = MapWriter(churned)
        writer.set(number, 0)
        writer.remove(number - 1)
        churned = writer.result
    assert compared(churned) == compared(fresh)
