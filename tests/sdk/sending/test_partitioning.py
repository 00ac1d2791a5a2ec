"""Keys go to the partitions that other clients choose, one by one and in bulk."""

from aiokafka.partitioner import murmur2
from hypothesis import given
from hypothesis import strategies as st

from kafkawire.kernels import murmur
from kraft.client.producing.partitioning import partition_for_key
from tests.kernel_builds import uncompiled

UNCOMPILED = uncompiled("kafkawire.kernels.murmur")


@given(st.lists(st.binary(max_size=13)), st.integers(1, 2**31))
def test_keys_are_hashed_as_by_aiokafka(keys: list[bytes], count: int) -> None:
    keys += [b"\xff" * len(key) for key in keys]
    expected = {key: (murmur2(key) & 0x7FFFFFFF) % count for key in keys}
    assert {key: partition_for_key(key, count) for key in keys} == expected
    records = [(0, key) for key in (*keys, None)]
    for kernel in (murmur, UNCOMPILED):
        shares = kernel.divide_by_key(records, [*range(len(records))], count, 0)
        assert {key: at for at, (share, _) in shares.items() for _, key in share} == expected | {None: 0}
        assert all(share == [records[each] for each in sorted(sizes)] for share, sizes in shares.values())
