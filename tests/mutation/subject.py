"""The code that can cost a record, and the tests that run against its mutants."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def _modules(folder: str, names: str) -> list[str]:
    return [f"{folder}/{name}.py" for name in names.split()]


AREAS = {
    "Raft": [
        *_modules("kraft/server/quorum", "change_rules driver proposals raft/*"),
        *_modules("kraft/server/quorum/storage", "compaction journal repair snapshots stored synced_mark"),
    ],
    "the ISR and elections": [
        *_modules("replication", "damaged_replicas isr leader leaderless partition"),
        *_modules("metadata/controller/partitions", "best_copy election former_isr isr reported_logs"),
        *_modules("kraft/server/broker/replication", "isr_updates"),
    ],
    "truncation": [
        *_modules("logstore", "epochs gap_epochs truncation"),
        *_modules("replication", "follower reused_epochs"),
    ],
    "recovery": _modules("logstore", "compaction/swap manifest recovery/* segments/walk"),
    "durability": [
        *_modules("logstore", "durability rolling"),
        *_modules("replication", "sync_schedule"),
        *_modules("kraft/server/broker/disks", "durability durable_starts log_syncs shortened_logs"),
    ],
    "producer state": _modules("logstore", "producers/*"),
    "transactions": [
        *_modules("coordinator/transaction", "*"),
        *_modules("logstore", "segments/aborted"),
        *_modules("kraft/server/broker/transactions", "marker_delivery markers verification"),
    ],
}
"""Patterns of files."""

TESTS = [
    *_modules("tests/coordinator", "test_*"),
    *_modules(
        "tests/chaos",
        "test_append_threads test_byte_sweep test_coordinator_doubts test_erased_batches"
        " test_later_incarnation test_partial_disconnects test_replication_transcripts test_serving_replicas"
        " test_stop_during_a_write test_syncs_in_threads",
    ),
    *_modules("tests/broker/network", "test_long_produces_and_leadership test_truncated_slices"),
    *_modules("tests/bucket", "reads/test_remote_reader restore/test_building upload/test_upload_histories"),
    *_modules(
        "tests/bucket/tiers", "test_head* test_offload_invariants test_queued_offloads test_two_starts"
    ),
    *_modules("tests/mirrors", "test_mirror_invariants"),
    *_modules("tests/syncs", "test_brokers test_journals test_log_directories test_logs"),
    *_modules("tests/takeover", "test_linking"),
    "tests/broker/cluster",
    "tests/broker/coordination",
    "tests/broker/disks",
    "tests/broker/handlers",
    "tests/broker/replication",
    "tests/controller",
    "tests/coordinator/transaction",
    "tests/logstore",
    "tests/metadata/controller",
    "tests/quorum",
    "tests/replication",
]
"""Patterns of files and folders. A mutant exists only in one process and its forks, and not in real nodes."""

UNFIT = ["tests/quorum/test_quorum_simulation.py::test_a_history_is_the_same_in_every_process"]
"""These tests compare their process with a new one. They would fail because that process lacks the mutant."""

TARGETS = ("test", "test-rest", "test-full")
"""Only tests that CI runs count."""

HISTORIES = {
    "quorum": 100,
    "replication": 24,
    "cluster": 12,
    "damage": 12,
    **dict.fromkeys(("bucket", "disks", "mirrors", "operations"), 2),
}
"""So many of CI's first seeds of each layer count as one test each."""


def matching(patterns: list[str]) -> list[str]:
    """The paths that the patterns match, relative to the repository. Each pattern must match."""
    found = {pattern: sorted(ROOT.glob(pattern)) for pattern in patterns}
    if unmatched := [pattern for pattern, paths in found.items() if not paths]:
        raise FileNotFoundError(f"{__name__} names missing files: {unmatched}")
    return [path.relative_to(ROOT).as_posix() for paths in found.values() for path in paths]
