"""Fuzzes all record kernels: `python -m tests.kafkawire.kernels.fuzzing SECONDS [--seed FIRST]`.

For the section of each seed:

- The compiled and the uncompiled kernels give the same results, or the same INVALID_RECORD.
- If validation accepts the section, every kernel's result follows from the records that aiokafka reads.
- Validation and the decoder accept the same sections, and among them every intact one.
"""

import argparse
import faulthandler
import struct
import sys
import time
from collections.abc import Callable
from functools import partial
from importlib import import_module
from random import Random
from types import ModuleType
from typing import Any, NamedTuple

from aiokafka.record.default_records import _DefaultRecordBatchPy as AiokafkaBatch
from aiokafka.record.util import decode_varint_py

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels import IS_COMPILED
from kafkawire.kernels.cursor import ANY_OFFSETS
from kafkawire.kernels.key_map import ENTRY_BYTES
from tests.kafkawire.kernels.random_sections import GUID, ID, Row, damaged, encode, random_rows
from tests.kernel_builds import uncompiled

LAST_OFFSET = 2**30
EARLIEST = -5
LATEST = 2**40
HANG_SECONDS = 120


class Refused(NamedTuple):
    reason: str


class Sample(NamedTuple):
    """A section, and the arguments of the kernels."""

    section: bytes
    records: int
    base_timestamp: int
    keys_that_fit: int
    purges: bool


class Kernels:
    """Runs the kernels of one build on a sample. Each public method returns plain values."""

    def __init__(self, load: Callable[[str], ModuleType], sample: Sample) -> None:
        self._module = lambda name: load(f"kafkawire.kernels.{name}")
        self._sample = sample

    def _cursor(self, last_offset: int = LAST_OFFSET) -> Any:
        section = memoryview(self._sample.section)
        return self._module("cursor").RecordCursor(section, self._sample.records, last_offset)

    def _walk(self, kernel: Callable[[Any], object], last_offset: int = LAST_OFFSET) -> None:
        cursor = self._cursor(last_offset)
        while cursor.next_step():
            kernel(cursor)

    def _validate(self, last_offset: int, times: tuple[int, int] | None, needs_keys: bool) -> Any:
        validation = self._module("validate").Validation(
            self._cursor(last_offset), self._sample.base_timestamp, times, needs_keys, 2**31, True
        )
        while validation.step():
            pass
        return validation

    def framing_errors(self) -> object:
        return self._validate(ANY_OFFSETS, None, False).errors

    def order_errors(self) -> object:
        return self._validate(LAST_OFFSET, None, False).errors

    def rules(self) -> object:
        validation = self._validate(LAST_OFFSET, (EARLIEST, LATEST), True)
        return [index for index, _ in validation.errors][:100], validation.largest_timestamp

    def plain(self) -> object:
        return self._module("validate").is_plain_record(self._sample.section, True)

    def decoded(self) -> Any:
        section, count = self._sample[:2]
        return list(map(Row, *self._module("decoding").decode_columns(section, count, 0, 0), strict=False))

    def values(self) -> object:
        section, count = self._sample[:2]
        return self._module("decoding").decode_columns(section, count, None, self._sample.base_timestamp)[3]

    def end(self) -> object:
        return self._module("decoding").record_starts(self._sample.section, 0, self._sample.records)[-1]

    def encoded(self) -> object:
        rows = [(0, None, None), *(row[1:] for row in self.decoded())]
        return self._module("encoding").encode_records(rows)

    def sought(self) -> object:
        found = []

        def note(cursor: Any) -> None:
            while self._module("search").seek(cursor, 1, 5 - self._sample.base_timestamp):
                found.append(cursor.offset_delta)

        self._walk(note)
        return found

    def other_tags(self) -> object:
        found: list[tuple[int, bytes]] = []
        for field in ("key", "value"):
            find = partial(self._module("tags").find_other_tags, field=field, known={ID, GUID}, found=found)
            self._walk(find, ANY_OFFSETS)
        return [index for index, _ in found]

    def compacted(self) -> object:
        """The first record is clean already, so its key is only looked up."""
        keys = self._module("key_map").KeyMap(self._sample.keys_that_fit * ENTRY_BYTES, 1, 2**31, b"")
        assert not keys.allocate()
        self._walk(partial(keys.collect, 0))
        kept = self._module("filtering").RecordFilter(0, keys.end, keys, self._sample.purges)
        self._walk(kept.sift)
        return kept.section, kept.count, kept.largest_timestamp_delta, kept.has_tombstone

    def shifted(self) -> object:
        section = bytearray()
        self._walk(partial(self._module("filtering").shift_timestamps, self._sample.base_timestamp, section))
        return section

    def renumbered(self) -> object:
        section = bytearray()
        self._walk(partial(self._module("filtering").renumber, section), ANY_OFFSETS)
        return section


def outcomes(kernels: Kernels) -> dict[str, Any]:
    results: dict[str, Any] = {}
    for name in vars(Kernels):
        if not name.startswith("_"):
            try:
                results[name] = getattr(kernels, name)()
            except KafkaError as error:
                if error.code is not ErrorCode.INVALID_RECORD:
                    raise
                results[name] = Refused(error.message)
    return results


def read_by_aiokafka(section: bytes, count: int) -> list[Row]:
    header = struct.pack(">qiibIhiqqqhii", 0, 49 + len(section), 0, 2, 0, 0, 0, 0, 0, -1, -1, -1, count)
    cleared = bytearray(section)
    at = 0
    for _ in range(count):  # aiokafka takes the unused attributes for a varint, and Kafka for a byte
        length, at = decode_varint_py(cleared, at)
        cleared[at] = 0
        at = at + length
    batch = AiokafkaBatch(header + cleared)
    return [Row(each.offset, each.timestamp, each.key, each.value, tuple(each.headers)) for each in batch]


def survivors(rows: list[Row], sample: Sample) -> list[Row]:
    newest: dict[bytes, int] = {}
    for row in rows:
        if row.key is not None and row.offset >= 1:
            if row.key not in newest and len(newest) == sample.keys_that_fit:
                break
            newest[row.key] = row.offset
    end = max(newest.values(), default=0) + 1

    def is_live(row: Row) -> bool:
        is_purged = sample.purges and row.value is None
        return row.key is not None and row.offset >= newest.get(row.key, 0) and not is_purged

    return [row for row in rows if row.offset >= end or is_live(row)]


def has_other_tag(row: Row, field: str) -> bool:
    data = getattr(row, field)
    header = dict(row.headers).get(f"__{field}_schema_id")
    return data is not None and not (data if header is None else header).startswith((ID, GUID))


def check_results(results: dict[str, Any], rows: list[Row], sample: Sample) -> None:
    assert results["decoded"] == rows
    assert results["values"] == [row.value for row in rows]
    assert results["end"] == len(sample.section)
    renumbered = [row._replace(offset=n) for n, row in enumerate([Row(0, 0, None, None), *rows])]
    assert results["encoded"] == (encode(renumbered), max(row.timestamp for row in renumbered))
    assert results["other_tags"] == [
        n for field in ("key", "value") for n, row in enumerate(rows) if has_other_tag(row, field)
    ]
    consecutive = [row._replace(offset=n) for n, row in enumerate(rows)]
    assert read_by_aiokafka(results["renumbered"], len(rows)) == consecutive
    offsets = [-1, *(row.offset for row in rows), LAST_OFFSET + 1]
    assert bool(results["order_errors"]) == (offsets != sorted(set(offsets)))
    if results["order_errors"]:
        return

    timed = [row._replace(timestamp=row.timestamp + sample.base_timestamp) for row in rows]
    invalid = {n for n, row in enumerate(timed) if row.key is None or not EARLIEST <= row.timestamp <= LATEST}
    assert results["rules"][0] == sorted(invalid)[:100]
    if not invalid:
        assert results["rules"][1] == max([-1, *(row.timestamp for row in timed)])
    assert results["sought"] == [row.offset for row in timed if row.offset >= 1 and row.timestamp >= 5]
    wrapped = [row._replace(timestamp=(row.timestamp + 2**63) % 2**64 - 2**63) for row in timed]
    assert read_by_aiokafka(results["shifted"], len(rows)) == wrapped

    section, count, largest, has_tombstone = results["compacted"]
    kept = survivors(rows, sample)
    assert read_by_aiokafka(section, count) == kept
    assert largest == max((row.timestamp for row in kept), default=0)
    assert has_tombstone == any(row.value is None for row in kept)


def check_seed(seed: int) -> bool:
    """Check the sample of one seed, and return whether its section is well-formed."""
    rng = Random(seed)
    rows = random_rows(rng)
    is_intact = rng.random() < 0.3
    count = len(rows)
    if not is_intact and rng.random() < 0.1:
        count = rng.choice((-1, 0, count - 1, count + 1, 2**31 - 1))
    section = encode(rows) if is_intact else damaged(rng, rows)
    base_timestamp = rng.choice((0, 0, 1000, -(2**63), 2**63 - 1))
    sample = Sample(section, count, base_timestamp, rng.choice((1, 3, 5000)), rng.random() < 0.5)

    results = outcomes(Kernels(import_module, sample))
    if IS_COMPILED:
        for name, plain in outcomes(Kernels(uncompiled, sample)).items():
            if name == "rules" and plain[0]:  # the builds give up after different numbers of errors
                assert results[name][0] == plain[0]
            else:
                assert results[name] == plain, name
    is_well_formed = not results["framing_errors"]
    assert is_well_formed != isinstance(results["decoded"], Refused)
    if count == 1 and (is_intact or results["plain"]):  # a padded varint is left to the full validation
        row = results["decoded"][0] if is_well_formed else Row(0, 0, None, None)
        assert results["plain"] == (row.key is not None and not (row.offset or row.timestamp or row.headers))
    assert results["decoded"] == rows or not is_intact
    # Like Java, the kernels accept a header's name that is not UTF-8. aiokafka does not.
    if is_well_formed and not any("\ufffd" in name for row in results["decoded"] for name, _ in row.headers):
        check_results(results, read_by_aiokafka(section, count), sample)
    return is_well_formed


def main() -> None:
    parser = argparse.ArgumentParser(description="Fuzzes all record kernels.")
    parser.add_argument("seconds", type=float)
    parser.add_argument("--seed", type=int, default=Random().getrandbits(40), help="the first seed")
    arguments = parser.parse_args()
    if not IS_COMPILED:
        sys.exit("The kernels are not compiled. Run `make kernels` first.")
    seed = arguments.seed
    well_formed = 0
    end = time.monotonic() + arguments.seconds
    print(f"first seed: {seed}", flush=True)
    faulthandler.enable()
    while time.monotonic() < end:
        if (seed - arguments.seed) % 100 == 0:
            faulthandler.dump_traceback_later(HANG_SECONDS, exit=True)
        try:
            well_formed += check_seed(seed)
        except Exception as error:
            error.add_note(f"repeat with --seed {seed}")
            raise
        seed += 1
    print(f"no fault in {seed - arguments.seed} sections, of which {well_formed} were well-formed")


if __name__ == "__main__":
    main()
