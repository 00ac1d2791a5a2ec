"""Checks that the replicas of a stopped cluster are byte-identical."""

from collections.abc import Iterable, Iterator
from pathlib import Path

from kraft.launch.local_cluster import ClusterPlan

CHUNK = 1024 * 1024


def differing(plan: ClusterPlan, topics: Iterable[tuple[str, int]]) -> list[str]:
    """Descriptions of partitions whose replicas differ; reads every segment."""
    found: list[str] = []
    for topic, partitions in topics:
        for index in range(partitions):
            name = f"{topic}-{index}"
            holders = {
                node.name: directory / name
                for node in plan.nodes
                for directory in plan.log_dirs(node)
                if (directory / name).is_dir()
            }
            if holders:
                found += _compare(name, holders)
    return found


def _compare(name: str, holders: dict[str, Path]) -> Iterator[str]:
    first, *others = holders
    for other in others:
        position = _first_difference(_content(holders[first]), _content(holders[other]))
        if position is not None:
            yield f"{name} of {first} and {other} differ at byte {position:,}"


def _content(directory: Path) -> Iterator[bytes]:
    """Yield a log's bytes in order. Segment boundaries may differ between replicas."""
    for path in sorted(directory.glob("*.log")):
        with open(path, "rb") as file:
            while data := file.read(CHUNK):
                yield data


def _first_difference(one: Iterator[bytes], other: Iterator[bytes]) -> int | None:
    position = 0
    left = b""
    right = b""
    while True:
        left = left or next(one, b"")
        right = right or next(other, b"")
        size = min(len(left), len(right))
        if not size:
            return None if left == right else position
        if left[:size] != right[:size]:
            return position + next(at for at in range(size) if left[at] != right[at])
        position = position + size
        left = left[size:]
        right = right[size:]
