"""A log never changes a segment file that has further names."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from kafkawire.records import build_batch, headers
from logstore.config import LogConfig
from logstore.disk.storage import LocalStorage
from logstore.log import Log
from logstore.steps import run
from tests.rotten_logs import repair_all

CONFIG = LogConfig(segment_bytes=400)
END = 20


def batch(offset: int, epoch: int = 1) -> bytes:
    return build_batch([(1000, None, b"value")], base_offset=offset, leader_epoch=epoch)


def opened(folder: Path, config: LogConfig = CONFIG, **keywords: int) -> Log:
    return Log.open(LocalStorage(), str(folder), config, now_ms=1000, **keywords)


def offsets_in(log: Log) -> list[int]:
    found: list[int] = []
    while (offset := len(found)) < log.end_offset:
        data = log.read(offset, 1 << 20, up_to=log.end_offset).bytes()
        found += [header.base_offset for _, header in headers(data)]
    return found


def truncated(folder: Path) -> Log:
    log = opened(folder, recovery_point=END, clean=True)
    log.truncate_to(7)
    return log


def truncated_at_a_segments_end(folder: Path) -> Log:
    log = opened(folder, recovery_point=END, clean=True)
    log.truncate_to(int(max(folder.glob("*.log")).stem))
    return log


def without_its_last_segment(folder: Path) -> Log:
    max(folder.glob("*.log")).unlink()
    return opened(folder)


def tear(folder: Path) -> None:
    os.truncate(sorted(folder.glob("*.log"))[1], 100)


def spoil_an_epoch(folder: Path) -> None:
    with min(folder.glob("*.log")).open("r+b") as file:
        file.seek(2 * len(batch(0)))
        file.write(batch(2, epoch=9))


def repaired(folder: Path, **keywords: int) -> Log:
    log = opened(folder, **keywords)
    source = opened(folder.with_name("source"))
    for offset in range(END):
        source.append_as_follower(batch(offset), gaps=False)
    repair_all(log, source, run)
    assert offsets_in(log)[:3] == [0, 1, 2]
    return log


@pytest.mark.parametrize(
    ("damage", "open_log"),
    [
        (None, lambda folder: opened(folder, recovery_point=END, clean=True)),
        (None, truncated),
        (None, truncated_at_a_segments_end),
        (None, without_its_last_segment),
        (None, lambda folder: opened(folder, LogConfig(segment_bytes=400, flush_messages=1))),
        (tear, opened),
        (spoil_an_epoch, lambda folder: repaired(folder, recovery_point=END, clean=True)),
        (spoil_an_epoch, lambda folder: repaired(folder, recovery_point=3)),
    ],
)
def test_the_other_name_of_a_segment_keeps_its_bytes(
    damage: Callable[[Path], None] | None, open_log: Callable[[Path], Log], tmp_path: Path
) -> None:
    folder = tmp_path / "t-0"
    log = opened(folder)
    for offset in range(END):
        log.append_as_follower(batch(offset), gaps=False)
    log.close(clean=True)
    if damage is not None:
        damage(folder)
    for segment in folder.glob("*.log"):
        os.link(segment, tmp_path / segment.name)
    before = {each: (each.read_bytes(), each.stat().st_mtime_ns) for each in tmp_path.glob("*.log")}

    log = open_log(folder)
    end = log.end_offset + 2
    for offset in range(end - 2, end):
        log.append_as_follower(batch(offset, epoch=2), gaps=False)

    assert offsets_in(log) == list(range(end))
    log.close(clean=True)
    assert {each: (each.read_bytes(), each.stat().st_mtime_ns) for each in before} == before
    log = opened(folder)
    assert offsets_in(log) == list(range(end))
    log.close(clean=True)
