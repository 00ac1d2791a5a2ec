"""Removes, shortens or flips one file, and tells from the bytes alone whether a log is whole."""

import contextlib
import random
from collections.abc import Sequence

from chaos.cluster.bit_flips import kind_of
from chaos.damage.storage import DamageableStorage
from kafkawire.batches.header import BatchHeader, headers
from kafkawire.errors import KafkaError
from kafkawire.records import check_crc
from logstore.disk.files import LEFTOVERS, LOG, offset_in_name

HARMS = ("remove", "cut", "flip")
REMOVE, SHORTEN, FLIP = HARMS
SEGMENT_SHARE = 0.5
"""The share of the damage that hits segments. All other kinds of files share the rest evenly."""
_UNCHECKED = frozenset((*range(8), *range(12, 16)))
"""The bytes of a batch's base offset and leader epoch, which have no checksum. `sweep` flips these."""


def choose_file(
    storage: DamageableStorage, paths: Sequence[str], harm: str, rng: random.Random
) -> str | None:
    """One of the `paths` that the harm would change."""
    kinds: dict[str, list[str]] = {}
    for path in paths:
        if not path.endswith(LEFTOVERS) and (harm == REMOVE or storage.content(path)):
            kinds.setdefault(kind_of(path), []).append(path)
    if not kinds:
        return None
    kind = LOG if LOG in kinds and rng.random() < SEGMENT_SHARE else rng.choice(sorted(kinds))
    files = kinds[kind]
    if kind == LOG:  # each log has the same chance, and its first and last segment are special
        directory = rng.choice(sorted({directory_of(path) for path in files}))
        files = [path for path in files if directory_of(path) == directory]
        return rng.choice((files[0], files[-1], rng.choice(files), rng.choice(files)))
    return rng.choice(files)


def directory_of(path: str) -> str:
    """The directory of a file."""
    return path.rpartition("/")[0]


def damage_file(storage: DamageableStorage, path: str, harm: str, rng: random.Random) -> str:
    """Do the harm, and return its description. Half of the shortened segments end in whole batches."""
    content = storage.content(path)
    starts = [start for start, _ in whole_batches(content)] if path.endswith(LOG) else []
    storage.damaged.append(path)
    if harm == REMOVE:
        storage.remove_for_good(path)
        return f"{harm} {path}"
    if harm == SHORTEN:
        size = rng.choice(starts or [0]) if rng.random() < 0.5 else rng.randrange(len(content))
        storage.shorten(path, size)
        return f"{harm} {path} from {len(content)} to {size}"
    unchecked = {start + distance for start in starts for distance in _UNCHECKED}
    while (byte := rng.randrange(len(content))) in unchecked:
        pass
    storage.rot(path, byte * 8 + rng.randrange(8))
    return f"{harm} {path} at {byte}"


def whole_batches(content: bytes) -> list[tuple[int, BatchHeader]]:
    """The position and the header of each batch before the first unreadable header."""
    found: list[tuple[int, BatchHeader]] = []
    with contextlib.suppress(KafkaError):
        for found_header in headers(content):
            found.append(found_header)  # noqa: PERF402 - the batches before an error count
    return found


def flaw_of(storage: DamageableStorage, directory: str, start: int, end: int) -> str | None:
    """Why the segments of a log do not cover the offsets from `start` to `end`; None if they do."""
    reached = start
    for name in storage.list(directory):
        if (base_offset := offset_in_name(name, LOG)) is None:
            continue
        if base_offset > reached:
            return f"lacks the offsets from {reached} to {base_offset}"
        content = storage.content(f"{directory}/{name}")
        size = 0
        for position, header in whole_batches(content):
            if not check_crc(content, position, header):
                break
            size = position + header.size
            reached = max(reached, header.next_offset)
        if size < len(content):
            return f"is corrupt at byte {size} of {name}"
    return f"ends at {reached}, before {end}" if reached < end else None
