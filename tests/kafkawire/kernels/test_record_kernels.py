"""The record kernels, compiled and uncompiled, on intact and malformed records."""

import struct
from collections.abc import Callable
from importlib import import_module
from typing import Any

import pytest

from kafkawire.errors import KafkaError
from kafkawire.kernels.key_map import ENTRY_BYTES
from tests.example_counts import scaled
from tests.kafkawire.kernels.fuzzing import check_seed
from tests.kafkawire.kernels.random_sections import Row, encode, varint
from tests.kernel_builds import uncompiled

Load = Callable[[str], Any]


@pytest.fixture(params=[import_module, uncompiled], ids=["installed", "uncompiled"])
def kernel(request: pytest.FixtureRequest) -> Load:
    return lambda name: request.param(f"kafkawire.kernels.{name}")


def validation_of(kernel: Load, section: bytes) -> Any:
    cursor = kernel("cursor").RecordCursor(section, 1, 0)
    return kernel("validate").Validation(cursor, 0, None, False, len(section), True)


def collect(kernel: Load, key_map: Any, base_offset: int, keys: list[bytes]) -> None:
    while key_map.allocate():
        pass
    section = encode([Row(number, 0, key) for number, key in enumerate(keys)])
    cursor = kernel("cursor").RecordCursor(section, len(keys), len(keys) - 1)
    while cursor.next_step():
        key_map.collect(base_offset, cursor)


def test_both_builds_agree_with_each_other_and_with_aiokafka() -> None:
    well_formed = [check_seed(seed) for seed in range(scaled(2000))]
    assert 0.3 < sum(well_formed) / len(well_formed) < 0.7


@pytest.mark.parametrize(("name", "bits", "width"), [("varint", 31, 5), ("varlong", 63, 10)])
def test_a_varint_must_fit_its_type(kernel: Load, name: str, bits: int, width: int) -> None:
    read = getattr(kernel("varints"), name)
    for number in (2**bits - 1, -(2**bits), 0, -113):
        assert read(varint(number, width), 0) == (number, width)
    for overlong in (varint(2**bits), varint(-(2**bits) - 1), varint(0, width + 1)):
        with pytest.raises(KafkaError, match=f"more than {bits + 1} bits"):
            read(overlong, 0)


@pytest.mark.parametrize(
    "fields",
    [
        pytest.param((-2, -1, 0), id="negative key"),
        pytest.param((2**31 - 1, -1, 0), id="huge key"),
        pytest.param((-1, -(2**31), 0), id="negative value"),
        pytest.param((-1, -1), id="no header count"),
        pytest.param((-1, -1, -1, 0, 0), id="negative header count"),
        pytest.param((-1, -1, 2**31 - 1, 0, 0), id="huge header count"),
        pytest.param((-1, -1, 1, -1, 0), id="null header name"),
        pytest.param((-1, -1, 1, 0, 1), id="header beyond the record"),
        pytest.param((-1, -1, 1, 0, 0, 0), id="byte after the headers"),
    ],
)
def test_a_wrong_length_is_refused(kernel: Load, fields: tuple[int, ...]) -> None:
    body = bytes(3) + b"".join(map(varint, fields))
    validation = validation_of(kernel, varint(len(body)) + body)
    assert not validation.step()
    assert [index for index, _ in validation.errors] == [0]


def test_the_headers_of_one_record_are_checked_in_steps(kernel: Load) -> None:
    headers = [("", None)] * (3 * kernel("cursor").RECORDS_PER_STEP)
    validation = validation_of(kernel, encode([Row(0, 0, None, None, headers)]))
    assert [validation.step() for _ in range(3)] == [True, True, False]
    assert not validation.errors


@pytest.mark.parametrize("fitting", [10, 3000, pytest.param(80_000, marks=pytest.mark.long)])
def test_a_key_takes_24_bytes(kernel: Load, fitting: int) -> None:
    key_map = kernel("key_map").KeyMap(24 * fitting, 0, 2**40, b"")
    keys = [b"%d" % n for n in range(fitting)]
    collect(kernel, key_map, 0, [*keys, *keys, b"one too many", keys[0]])
    assert (key_map.is_full, key_map.end) == (True, 2 * fitting)
    assert len(key_map.memory) + len(key_map._table) <= 23 * fitting


def test_one_key_always_fits(kernel: Load) -> None:
    key_map = kernel("key_map").KeyMap(1, 0, 9, b"")
    collect(kernel, key_map, 0, [b"a" * 10_000, b"b"])
    assert key_map.end == 1


def test_a_map_ends_before_an_offset_that_its_slots_cannot_hold(kernel: Load) -> None:
    key_map = kernel("key_map").KeyMap(9 * ENTRY_BYTES, 0, 2**63 - 1, b"")
    first = 2**62
    collect(kernel, key_map, first, [b"a"])
    collect(kernel, key_map, first + 2**32 - 1, [b"a", b"a"])
    assert (key_map.is_full, key_map.end) == (True, first + 2**32)


@pytest.mark.parametrize("key", [b"", b"long" * 2000], ids=["short", "long"])
def test_the_hash_depends_on_the_secret(kernel: Load, key: bytes) -> None:
    words: set[int] = set()
    for secret in (b"one", b"two"):
        key_map = kernel("key_map").KeyMap(1000, 0, 9, secret)
        collect(kernel, key_map, 0, [key])
        words.update(key_map.memory.cast("q"))
    assert len(words - {0}) == 4


@pytest.mark.parametrize(
    ("size", "expected"),
    [
        (0, "ff3b7a77295045d1c276d753a2d537d9"),
        (7, "f73ad36acaf095acf709b7530670a250"),
        (8, "327e6b1a62ee4400bc33bf95e0b2e34c"),
        (9, "6affa858350250507623ac03717c5208"),
        (16, "d9593e9705530ca15d114f09e9d4fe07"),
        (400, "053430c234fda9f03256a49fc9e8c321"),
    ],
)
def test_siphash_agrees_with_openssl(kernel: Load, size: int, expected: str) -> None:
    """From `openssl mac SIPHASH`, with the options `size:16`, `c-rounds:1` and `d-rounds:3`."""
    key = struct.unpack("<QQ", bytes(range(240, 256)))
    data = b"x" + 2 * bytes(range(256))
    assert struct.pack("<QQ", *kernel("siphash").siphash(*key, data, 1, 1 + size)).hex() == expected


def test_a_key_is_recognised_across_the_end_of_a_window(kernel: Load) -> None:
    key_map = kernel("key_map").KeyMap(1, 0, 1000, b"")
    collect(kernel, key_map, 0, [bytes(range(256))] * 1000)
    assert key_map.end == 1000
