"""Judges each catalog when it is stored, since a restore may choose a catalog that is never committed."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from chaos.bucket.ledger import Branch, Instant, PartitionLedger
from chaos.bucket.objects import ObjectReader, catalog_in
from chaos.bucket.world import World
from chaos.cluster.checks.convergence import stored_records
from chaos.cluster.checks.invariants import ViolationError
from kafkawire.aliases import TopicIdPartition
from logstore.remote.remote_log import RemoteLog
from metadata.image import SHARE_GROUP_STATE
from metadata.records import BucketRecord
from replication.backups.catalog import Catalog
from replication.backups.kept_points import needs_person
from replication.backups.names import CatalogName, data_number

_SHARE_SNAPSHOT = b"\x00\x00"
"""The beginning of the key of a share partition's whole state."""


class Copy(NamedTuple):
    """A remote log, and the committed batches of which it is a copy."""

    remote: RemoteLog
    ledger: PartitionLedger
    branch: Branch
    objects: set[str]


class JudgedCatalog(NamedTuple):
    """A whole catalog has the cluster's state of an instant before `until`."""

    catalog: Catalog
    copies: Mapping[TopicIdPartition, Copy]
    objects: set[str]
    until: Instant


class CatalogJudge:
    """The catalogs of one cluster. Methods raise ViolationError."""

    def __init__(self, world: World, url: str, ledgers: Mapping[TopicIdPartition, PartitionLedger]) -> None:
        self.reader = ObjectReader(world.stores.ever_put)
        self.judged: dict[str, JudgedCatalog] = {}
        self.committed: list[JudgedCatalog] = []
        self._world = world
        self._url = url
        self._ledgers = ledgers
        self._copies: dict[tuple[TopicIdPartition, RemoteLog, int, bool], Copy] = {}
        self._expired_below = 0
        self._spared = ""
        """The newest whole catalog at the last expiry, which stays whatever its number is."""
        self._since_expiry: set[str] = set()
        world.stores.on_put.append(self._stored)
        world.stores.on_delete.append(self._deleted)

    def _stored(self, url: str, name: str) -> None:
        self._since_expiry.add(name)
        stored = CatalogName.parse(name)
        if url != self._url or stored is None or needs_person(stored.kept_as):
            return  # a point with dropped records is the plain copy of a judged catalog
        catalog = catalog_in(self._world.stores.ever_put, name)
        copies = {}
        for topic_id, topic in catalog.topics.items():
            for index, remote in enumerate(topic.partitions):
                ledger = self._ledgers[topic_id, index]
                is_behind = index in topic.behind
                if (key := ((topic_id, index), remote, len(ledger.branches), is_behind)) not in self._copies:
                    self._copies[key] = self._judge_log(name, ledger, remote, is_behind=is_behind)
                copies[topic_id, index] = self._copies[key]
        until = self._instant(catalog, copies) if catalog.name.is_whole else self._world.instant
        objects = {name}.union(*(log_copy.objects for log_copy in copies.values()))
        if catalog.base is not None:
            objects.add(catalog.base.object_name)
            self._world.exercised["catalogs with a base"] += 1
        self.judged[name] = JudgedCatalog(catalog, copies, objects, until)
        self._world.exercised["whole catalogs" if catalog.name.is_whole else "partial catalogs"] += 1

    def _judge_log(self, name: str, ledger: PartitionLedger, remote: RemoteLog, *, is_behind: bool) -> Copy:
        start = remote.start_offset
        end = remote.end_offset
        batches = self.reader.batches(remote)
        self._world.trace.detail("remote {} {} to {} {}", ledger.name, start, end, remote.epochs)
        branch = ledger.branch_of(batches, start, end, f"in {name}")
        ledger.check_start(start, self._world.now_ms, name)
        if ledger.topic == SHARE_GROUP_STATE and not is_behind:
            last = {record.key: record.offset for record in stored_records(branch.between(0, end))}
            if any(key and key.startswith(_SHARE_SNAPSHOT) and last[key] < start for key in last):
                raise ViolationError(f"{ledger.name} in {name} starts at {start}, after a queue's last state")
        if not is_behind:
            for problem in ledger.lost_keys(branch, batches, end):
                raise ViolationError(f"{ledger.name} in {name} {problem}")
        self._world.exercised["remote logs with index pages"] += any(span.height for span in remote.spans)
        self._world.exercised["compacted remote logs"] += batches != branch.between(start, end)
        return Copy(remote, ledger, branch, self.reader.reached(remote))

    def _instant(self, catalog: Catalog, copies: Mapping[TopicIdPartition, Copy]) -> Instant:
        """Check that all logs had their ends at one instant, and return the last such instant."""
        periods = {
            key: log_copy.ledger.ended_at(log_copy.branch, log_copy.remote.end_offset)
            for key, log_copy in copies.items()
            if not catalog.topics[key[0]].is_pending
        }
        periods |= {
            key: (Instant(0.0), max(ledger.branches[0].ended_at(0)[1], ledger.first_led))
            for key, ledger in self._ledgers.items()
            if key not in copies and not ledger.is_deleted
        }
        now = self._world.instant
        since, ahead = max(((period[0], key) for key, period in periods.items()), default=(now, None))
        until, behind = min(((period[1], key) for key, period in periods.items()), default=(now, None))
        if ahead and behind and since > until:
            raise ViolationError(
                f"{catalog.name} is of no instant: it has a batch of {self._ledgers[ahead].name} "
                f"from {since}, and lacks a change of {self._ledgers[behind].name} from {until}"
            )
        return min(until, now)

    def bucket_changed(self, old: BucketRecord, new: BucketRecord, retention_ms: int) -> None:
        """Follow the committed metadata."""
        if new.restore_point != self._spared and self._is_below(self._spared):
            self._spared = ""  # the next expiry may delete the point, and until then it is a leftover
        if new.expired_below != old.expired_below:
            self._expired_below = new.expired_below
            self._spared = new.restore_point
            self._since_expiry.clear()
            for name in (judged.catalog.name for judged in self.committed):
                is_needed = name.time_ms > self._world.now_ms - retention_ms
                if name.is_whole and is_needed and name.number < new.expired_below:
                    raise ViolationError(f"{name} expires too early")
        if new.catalog and new.catalog != old.catalog:
            if (judged := self.judged.get(new.catalog)) is None:
                raise ViolationError(f"{new.catalog} is committed, and not stored")
            self.committed.append(judged)
            self.check_objects(judged)
            for copy in judged.copies.values():
                copy.ledger.uploaded(copy.branch, copy.remote)

    def _is_below(self, catalog: str) -> bool:
        name = CatalogName.parse(catalog)
        return name is not None and name.number < self._expired_below

    def _stays(self, judged: JudgedCatalog) -> bool:
        name = judged.catalog.name
        return name.number >= self._expired_below or str(name) == self._spared

    def kept(self) -> list[JudgedCatalog]:
        """The committed catalogs that have not expired."""
        return [judged for judged in self.committed if self._stays(judged)]

    def check_objects(self, judged: JudgedCatalog) -> None:
        """Check that a catalog has its objects, in the own prefix or in those of its origins."""
        prefixes = (self._world.stores[url].objects for url in (self._url, *judged.catalog.origins))
        if missing := judged.objects.difference(*prefixes):
            raise ViolationError(f"{judged.catalog.name} is kept, and {min(missing)} is gone")

    def _deleted(self, url: str, name: str) -> None:
        if url == self._url:
            self._world.exercised["objects expired"] += 1
            for judged in self.judged.values():
                if name in judged.objects and self._stays(judged):
                    raise ViolationError(f"{judged.catalog.name} is kept, and {name} is deleted")

    def leftovers(self) -> Iterator[str]:
        """The objects that the last expiry should have deleted."""
        young = (judged for judged in self.judged.values() if self._stays(judged))
        needed = self._since_expiry.union(*(judged.objects for judged in young))
        for name in self._world.stores[self._url].objects:
            number = found.number if (found := CatalogName.parse(name)) else data_number(name)
            if number is not None and number < self._expired_below and name not in needed:
                yield f"no kept catalog needs {name}"
