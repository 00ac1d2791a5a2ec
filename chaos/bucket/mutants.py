"""The known bugs of tiered storage and of backups, as this code could have them."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from msgspec.structs import replace

from chaos.bucket.conditions import (
    ACCOUNTS,
    BY_SIZE,
    EVENTS,
    FLEETING,
    FOR_EVER,
    LOSES_OBJECT,
    SCRATCH,
    UNCLEAN,
)
from chaos.bucket.history import DELETED_TOPIC, DISASTER, LAGGING_BROKER, ONE_TOPIC, PLANNED_END, STEADY
from chaos.bucket.stores import Trouble
from chaos.simulation.planting import Mutant, Replacement
from chaos.simulation.scenario import Scenario
from kraft.server.broker.bucket import bucket
from kraft.server.broker.bucket.admin.inspector import Inspector
from kraft.server.broker.bucket.checks.scrubber import Scrubber
from kraft.server.broker.bucket.reads.remote_reads import RemoteReads
from kraft.server.broker.bucket.restore import builds, topic_choice
from kraft.server.broker.bucket.restore.cluster import ClusterRestore
from kraft.server.broker.bucket.rounds import status
from kraft.server.broker.bucket.rounds.hold import WatermarkHold
from kraft.server.broker.bucket.rounds.member import RoundMember
from kraft.server.broker.bucket.tiers import local_retention
from kraft.server.broker.bucket.upkeep import expiry
from kraft.server.broker.bucket.upload import log_upload
from kraft.server.broker.bucket.upload.uploader import Uploader
from kraft.server.broker.disks import log_cleaner
from kraft.server.broker.handlers.records import client_reads
from kraft.server.object_store import confirming, repacking
from kraft.server.object_store.reaching import reached_extents
from kraft.server.object_store.reading import read_catalog, read_extent
from kraft.server.object_store.store import ObjectStore
from logstore.content import LogContent
from logstore.log import EMPTY_SLICE
from logstore.remote import head_retention
from logstore.remote.extents import BucketError, MissingObjectError
from logstore.remote.reads.cache import ExtentCache
from logstore.remote.reads.reader import RemoteReader
from logstore.remote.spans import Span
from logstore.remote.upload import basis
from logstore.remote.upload.drafts import Drafts
from replication.backups import restored_metadata
from replication.backups.expiry import ExpiryPlan
from replication.partition import LocalReplica
from replication.replicas import Replicas
from replication.tiers.limits import uploaded_end

_Original = Callable[..., Any]


def _around(owner: object, name: str, bug: Callable[..., Any]) -> tuple[Replacement]:
    """Replace a function or a method by `bug`, which gets the original as its first argument."""
    original = getattr(owner, name)
    return ((owner, name, lambda *args, **options: bug(original, *args, **options)),)


def _forget_the_head(resume: _Original, content: LogContent, *args: Any) -> None:
    resume(content, *args)
    content.log_start = content.local_start


def _has_closed_segment(has_work: _Original, uploader: Uploader, replica: LocalReplica) -> bool:
    active = replica.log.view.segments[-1]
    return has_work(uploader, replica) and uploaded_end(replica) < active.base_offset


def _stop_at_gap(segments_from: _Original, reader: RemoteReader, offset: int, *args: Any) -> Iterator[Span]:
    return (span for span in segments_from(reader, offset, *args) if span.base_offset <= offset)


def _with_aborts_from(first: Callable[[Span], int]) -> tuple[Replacement]:
    def leaves(original: _Original, reader: RemoteReader, spans: Sequence[Span], matches: _Original) -> Any:
        return original(reader, [replace(span, aborted_from=first(span)) for span in spans], matches)

    return _around(RemoteReader, "_leaves", leaves)


def _leak(evict: _Original, cache: ExtentCache[Any], *args: Any) -> None:
    size = cache.size
    evict(cache, *args)
    cache.size = size


async def _read_within_the_wait(read: _Original, *args: Any) -> Any:
    try:
        return await asyncio.wait_for(read(*args), 0.5)
    except TimeoutError:
        raise BucketError("the read was cancelled") from None


async def _close_when_answered(close: _Original, member: RoundMember) -> None:
    while True:
        with contextlib.suppress(BucketError):
            await (await member._access.store()).delete([])
            break
    await close(member)


async def _delete_once(delete: _Original, *args: Any) -> None:
    with contextlib.suppress(BucketError):
        await delete(*args)


async def _delete_known(
    delete: _Original, store: ObjectStore, plan: ExpiryPlan, reached: set[str], *args: Any
) -> None:
    unknown = {stored.name async for stored in store.list("data")}
    for name in plan.expired:
        logs = (await read_catalog(store, str(name))).remote_logs()
        unknown -= {
            extent.object_name async for extent in reached_extents(partial(read_extent, [store]), logs, set())
        }
    await delete(store, plan, reached | unknown, *args)


def _only_take_notes(begin: _Original, hold: WatermarkHold, *args: Any) -> Any:
    moment = begin(hold, *args)
    hold._replicas.outbox.holds.release(hold._commits)
    return moment


def _search_whole_points(
    init: _Original, search: object, store: Any, names: Any, _newest: Any, asked: Any
) -> None:
    init(search, store, [name for name in names if name.is_whole], None, asked)


async def _save_nothing(*_args: Any) -> dict[bytes, str]:
    return {}


async def _believe_the_store(*_args: Any) -> bool:
    return True


async def _verify_and_forget(inspector: Inspector, step: Any, timeout: float) -> Any:
    async with inspector._inspection(timeout) as inspection:
        return await inspection.verify(step)


_SMALL = {
    "workloads": (EVENTS,),
    "tiered": (),
    "retention": FOR_EVER,
    "backup_interval": 0.5,
    "backup_retention": 1.0,
    "is_store_late": False,
    "has_long_outage": False,
    "flush": False,
    "brokers": 1,
    "pause": 0.2,
    "length": 0.25,
}


def small_story(story: str = STEADY, /, *faults: str, **setup: object) -> Scenario:
    """One broker and one tiered topic, unless `setup` differs. Each of the `faults` is frequent."""
    return Scenario(_SMALL | setup, {"every": dict.fromkeys(faults, 1.5), "down": 0.2, "lasting": 1.5}, story)


_OUTAGE = small_story(has_long_outage=True, length=0.15)

MUTANTS: Mapping[str, Mutant] = {
    "start-jumps-to-local-start": Mutant(
        "a restart takes the first local record for the log start (KAFKA-16146)",
        _around(LogContent, "resume_starts", _forget_the_head),
        _OUTAGE,
    ),
    "diverged-upload-kept": Mutant(
        "the uploaded end is not lowered after an unclean election (KAFKA-15241)",
        ((log_upload, "kept_end", lambda _content, remote, *_args: remote.end_offset),),
        small_story(STEADY, UNCLEAN, brokers=2, length=0.35, tiers_events=False),
    ),
    "segments-counted-twice": Mutant(
        "records on the disk and in the bucket count twice towards retention.bytes (as in KAFKA-15479)",
        _around(head_retention, "_size_below", lambda size, spans, _end: size(spans, 1 << 62)),
        small_story(retention=BY_SIZE, length=0.4),
    ),
    "failed-put-counts": Mutant(
        "a segment counts although its upload has failed (as in KAFKA-17062)",
        ((Drafts, "outcome", property(lambda drafts: drafts._placed)),),
        small_story(STEADY, Trouble.THROTTLES.value, Trouble.LATE.value),
    ),
    "failed-delete-forgotten": Mutant(
        "a removal that has failed is not repeated (KAFKA-17428, Inkless 715)",
        _around(expiry, "_delete", _delete_once),
        small_story(STEADY, Trouble.FAILS_DELETES.value, length=0.1),
    ),
    "idle-tail-not-uploaded": Mutant(
        "the last segment of an idle topic is never uploaded (KAFKA-15272)",
        _around(Uploader, "has_work", _has_closed_segment),
        small_story(length=0.1),
    ),
    "read-ends-at-gap": Mutant(
        "a fetch in a gap of compaction does not go on to the next remote segment (KAFKA-15388)",
        _around(RemoteReader, "segments_from", _stop_at_gap),
        small_story(workloads=(ACCOUNTS,), tiered=(ACCOUNTS,), is_store_late=True, length=0.6),
    ),
    "all-abort-indexes-read": Mutant(
        "read_committed reads the transaction indexes of all later segments (KAFKA-16780)",
        _with_aborts_from(lambda _span: 0),
        small_story(length=0.35),
    ),
    "search-for-aborts-ends-early": Mutant(
        "read_committed misses an abort that lies in a later segment (KAFKA-17801)",
        _with_aborts_from(lambda span: span.base_offset),
        small_story(),
    ),
    "oversized-batch-for-each": Mutant(
        "each remote partition may exceed the limits of a fetch (KAFKA-19795, KAFKA-19462)",
        _around(RemoteReader, "fetch", lambda fetch, *args: fetch(*args[:4], True, *args[5:])),
        small_story(),
    ),
    "remote-reads-leak": Mutant(
        "the memory of remote reads is not given back (as in KAFKA-19763)",
        _around(ExtentCache, "_evict", _leak),
        small_story(length=0.15),
    ),
    "clients-spin-without-catalog": Mutant(
        "a fetch fails at once while the catalog loads (KAFKA-19599)",
        ((client_reads, "AFTER_REMOTE_ERROR", EMPTY_SLICE),),
        _OUTAGE,
    ),
    "slow-read-cancelled": Mutant(
        "a read that is slower than the fetch's wait is cancelled (Aiven's plugin 479)",
        _around(RemoteReads, "_read", _read_within_the_wait),
        small_story(length=0.1),
    ),
    "offloading-stops": Mutant(
        "a partition's local deletion stops in silence, here after an election (Aiven's plugin 596, 820)",
        _around(
            local_retention,
            "offloadable_end",
            lambda end, replica: 0 if replica.leader_epoch else end(replica),
        ),
        small_story(STEADY, "kill", length=0.15),
    ),
    "offloaded-before-upload": Mutant(
        "the local retention does not wait for the bucket (as in Redpanda 29674)",
        ((local_retention, "offloadable_end", lambda replica: replica.high_watermark),),
        _OUTAGE,
    ),
    "absent-store-delays-stop": Mutant(
        "a broker waits for its store before it stops (Redpanda 8331)",
        _around(RoundMember, "close", _close_when_answered),
        _OUTAGE,
    ),
    "search-reads-from-start": Mutant(
        "a search by time reads all older segments (Redpanda 16479)",
        _around(RemoteReader, "segments_from", lambda find, reader, offset, *_time: find(reader, offset)),
        small_story(length=0.2),
    ),
    "throttled-restore-stops": Mutant(
        "a 503 during a restore stops the broker (as in AutoMQ 3198)",
        ((builds, "BucketError", MissingObjectError),),
        small_story(DISASTER, Trouble.THROTTLES.value, length=0.15),
    ),
    "orphans-stay": Mutant(
        "an object stays if no catalog has ever had it (Inkless 494)",
        _around(expiry, "_delete", _delete_known),
        small_story(STEADY, Trouble.LOSES_REPLIES.value),
    ),
    "put-not-confirmed": Mutant(
        "an upload counts although a bit has changed on its way",
        ((confirming, "is_confirmed", _believe_the_store),),
        small_story(STEADY, Trouble.CHANGES_BITS.value, tiers_events=False),
    ),
    "known-damage-forgotten": Mutant(
        "the cluster forgets the damage that a verification has found",
        ((Inspector, "verify", _verify_and_forget),),
        small_story(STEADY, LOSES_OBJECT, tiers_events=False),
    ),
    "bucket-never-scanned": Mutant(
        "the brokers do not verify the bucket by themselves",
        ((Scrubber, "_is_regular_scan_due", lambda *_args: False),),
        small_story(STEADY, LOSES_OBJECT, length=0.1),
    ),
    "snapshot-without-hold": Mutant(
        "the brokers note their high watermarks, and do not hold them",
        _around(WatermarkHold, "begin", _only_take_notes),
        small_story(workloads=(EVENTS, FLEETING), brokers=3, backup_interval=0.1, pause=0.002, length=0.08),
    ),
    "compacted-before-upload": Mutant(
        "compaction passes the uploaded end",
        (
            (
                log_cleaner,
                "cleanable_end",
                lambda replica: replica.log.last_stable_offset(replica.high_watermark),
            ),
            (log_cleaner, "uploaded_end", lambda replica: replica.high_watermark),
        ),
        small_story(workloads=(ACCOUNTS,), backup_interval=3.0),
    ),
    "revivals-ignored": Mutant(
        "expiry deletes old objects that a restored topic has brought back",
        _around(
            expiry,
            "plan_expiry",
            lambda plan, names, record, *args: plan(names, replace(record, revivals=()), *args),
        ),
        small_story(DELETED_TOPIC, "trim", backup_retention=5.0),
    ),
    "shared-objects-stay": Mutant(
        "a removed record stays for as long as any record of its object is needed",
        ((repacking, "_is_mixed", lambda *_args: False),),
        small_story(STEADY, "trim", workloads=(EVENTS, FLEETING)),
    ),
    "truncated-records-stay": Mutant(
        "the records below the log start stay in the first remote segment",
        ((repacking, "_has_removed_records", lambda *_args: False),),
        small_story(STEADY, "trim"),
    ),
    "compacted-records-stay": Mutant(
        "a compacted log is uploaded anew only when its copy has twice the local size",
        tuple(
            (basis, sign, lambda *_args: False)
            for sign in ("_was_cleaned_since", "_is_larger_than_its_range")
        ),
        small_story(workloads=(ACCOUNTS,), length=0.4),
    ),
    "full-bucket-stays-full": Mutant(
        "nothing after the last whole point expires, and a whole point needs the entire backlog",
        _around(expiry, "plan_expiry", lambda plan, *args: plan(*args[:3])),
        small_story(workloads=(FLEETING,), has_small_bucket=True, length=0.1),
    ),
    "restore-opens-empty-log": Mutant(
        "a replica of a restored topic does not wait for its log",
        ((Replicas, "_needs_backup", lambda *_args: False),),
        small_story(ONE_TOPIC, length=0.15),
    ),
    "topic-restored-from-whole-point": Mutant(
        "a partition that is behind sends the restore of each topic back to the last whole point",
        _around(topic_choice.TopicSearch, "__init__", _search_whole_points),
        small_story(LAGGING_BROKER, brokers=2, length=0.1),
    ),
    "newer-points-not-named": Mutant(
        "the restore of a cluster passes over newer points in silence",
        ((ClusterRestore, "_report_omissions", lambda *_args: None),),
        small_story(LAGGING_BROKER, brokers=2, length=0.1),
    ),
    "reused-name-hides-topic": Mutant(
        "a new topic hides the deleted topic of the same name",
        _around(topic_choice, "last_numbers", lambda numbers, *args: numbers(*args)[:1]),
        small_story(LAGGING_BROKER, workloads=(SCRATCH,), backup_retention=10.0),
    ),
    "deletion-without-last-round": Mutant(
        "a topic is deleted before its last records are uploaded",
        ((bucket.Bucket, "save_before_deletion", _save_nothing),),
        small_story(PLANNED_END, backup_interval=2.0, length=0.05),
    ),
    "stop-without-last-round": Mutant(
        "the cluster stops before its last records are uploaded",
        ((bucket.Bucket, "save_before_stop", _save_nothing),),
        small_story(PLANNED_END, backup_interval=2.0, length=0.05),
    ),
    "ended-backup-not-reported": Mutant(
        "a restored cluster without a new URL does not say that it has no backup",
        ((bucket, "backup_end", lambda _image: None), (status, "backup_end", lambda _image: None)),
        small_story(PLANNED_END, length=0.05),
    ),
    "producer-ids-given-again": Mutant(
        "a restored cluster counts its producer ids from the beginning",
        ((restored_metadata, "id_records", lambda *_args: []),),
        small_story(DISASTER, length=0.15),
    ),
}
