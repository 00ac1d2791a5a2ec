"""A cluster with faults, whose commits, catalogs and disks are judged while it runs."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from typing import Any

from chaos.bucket.catalogs import CatalogJudge, JudgedCatalog
from chaos.bucket.cluster import IDS, BucketCluster
from chaos.bucket.conditions import Setup, draw_rates, draw_shape
from chaos.bucket.faults import BucketFaults
from chaos.bucket.ledger import PartitionLedger
from chaos.bucket.world import World
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.machines.nodes import NodeProcess
from chaos.judge.history import Event
from chaos.simulation.planting import replaced
from kafkawire.aliases import PartitionName, TopicIdPartition
from kraft.server.broker.bucket.restore.topic_choice import TopicInCatalog
from metadata.configs.bucket_keys import STORE_URL
from metadata.image import MetadataImage, TopicImage
from replication.leader import LeaderRole
from replication.partition import LocalReplica


class JudgedCluster(BucketCluster):
    """With an `old_cluster`, this is a restore of its catalog `point`, or of its newest one."""

    def __init__(
        self, world: World, setup: Setup, old_cluster: JudgedCluster | None = None, point: str = ""
    ) -> None:
        self.ancestors: list[JudgedCluster] = (
            [] if old_cluster is None else [old_cluster, *old_cluster.ancestors]
        )
        plan = replace(world.plan, seed=world.plan.seed * IDS + len(self.ancestors))
        rng = plan.chance("cluster")
        self.rates = draw_rates(plan, rng)
        shape = draw_shape(setup, None if old_cluster is None else old_cluster.shape, rng)
        settings = setup.settings(self.rates)
        if old_cluster is not None:
            brokers = str(shape.brokers)
            settings |= {
                "restore.url": old_cluster.url,
                "restore.point": point,
                "restore.min.brokers": brokers,
            }
        elif setup.is_store_late:
            settings[STORE_URL] = ""
        super().__init__(world, shape, settings)
        world.trace.note(f"brokers {self.brokers}", self.rates)
        self.setup = setup
        self.context = replace(self.context, reads_queue_from_first=True)
        self.context.recorder.records = 0 if old_cluster is None else old_cluster.context.recorder.records
        self.ledgers: dict[TopicIdPartition, PartitionLedger] = {}
        self.catalogs = CatalogJudge(world, self.url, self.ledgers)
        self.faults = BucketFaults(
            world.stores,
            self.machines,
            world.streams,
            plan,
            shape,
            self.rates,
            world.trace,
            lambda: self.image,
        )
        self.promises: dict[bytes, bool] = {}
        """Whether a value must show, since its write was acknowledged, or must not, since it was aborted."""
        self._producers: set[int] = set()
        self._unaware = set(self.brokers)
        """The brokers that have yet to learn of the bucket, which counts from its claim on."""

    def ledger(self, name: PartitionName) -> PartitionLedger:
        """The ledger of a partition that exists."""
        return self.ledgers[self.image.topics.by_name[name[0]].topic_id.bytes, name[1]]

    def partitions(self) -> list[PartitionName]:
        """The partitions of all topics."""
        return sorted((topic.name, index) for topic, index, _ in self.image.topics.partitions())

    def events(self) -> Iterator[Event]:
        """The events of this cluster's clients, after those of its ancestors up to the restored instants."""
        for old_cluster in self.ancestors[:1]:
            until = self._source(self.image.restore.catalog).until
            yield from (event for event in old_cluster.events() if event.at <= until.time)
        yield from self.context.recorder.events

    def _source(self, name: str) -> JudgedCatalog:
        return next(
            found for cluster in (self, *self.ancestors) if (found := cluster.catalogs.judged.get(name))
        )

    def _failed(self, process: NodeProcess, error: BaseException) -> None:
        self.faults.failed(process, error)

    def _image_changed(self, old: MetadataImage, new: MetadataImage) -> None:
        super()._image_changed(old, new)
        trace = self.world.trace
        if new.topics is not old.topics or new.configs is not old.configs:
            for topic, index, partition in new.topics.partitions():
                self._follow(topic, index, new.configs.topic(topic.name))
                if old.topics.partition(topic.name, index) is not partition:
                    trace.detail("image {}-{} {}", topic.name, index, partition)
                if not index and topic.restored != getattr(old.topics.get(topic.name), "restored", None):
                    trace.detail("restored {} {}", topic.name, topic.restored)
            for key, ledger in self.ledgers.items():
                ledger.is_deleted = new.topics.find(key[0]) is None
        if new.bucket != old.bucket:
            trace.detail("{}", new.bucket)
            self.check_disks()  # before the new catalog excuses anything
            self.catalogs.bucket_changed(old.bucket, new.bucket, round(self.setup.backup_retention * 1000))

    def _follow(self, topic: TopicImage, index: int, configs: Mapping[str, str]) -> None:
        if (key := (topic.topic_id.bytes, index)) not in self.ledgers:
            ledger = PartitionLedger(topic.name, index)
            self.ledgers[key] = ledger
            if (state := topic.restored) is not None:
                source = self._source(state.catalog)
                source_id = state.source_topic_id.bytes
                copy = source.copies[source_id, index]
                chosen = TopicInCatalog(source.catalog, source_id)
                ledger.configure(configs)
                ledger.may_split_transactions = chosen.may_split_transactions
                ledger.inherit(copy.ledger, copy.branch, copy.remote, self.world.instant)
        self.ledgers[key].configure(configs)

    def elected(self, leader: LocalReplica) -> None:
        """Check a new leader. Raises ViolationError."""
        partition = self.image.topics.partition(*leader.key)
        is_current = partition is not None and partition.leader_epoch == leader.leader_epoch
        self.ledgers[leader.key].elected(leader, self.world.instant, is_current=is_current)
        self.committed(leader)

    def committed(self, leader: LocalReplica) -> None:
        """Take a leader's new high watermark. Raises ViolationError."""
        self.world.trace.detail("commit {}", leader)
        for header, _, _ in self.ledgers[leader.key].committed(leader, self.world.instant):
            if header.producer_id >= 0 and not header.is_control:
                self._producers.add(producer := header.producer_id)
                if any(producer in ancestor._producers for ancestor in self.ancestors):
                    raise ViolationError(f"an ancestor has given the producer id {producer} too")

    def check_disks(self) -> None:
        """Check that each running replica has deleted only what it may. Raises ViolationError."""
        if self._unaware:
            for ledger in self.ledgers.values():
                ledger.released = max(ledger.released, ledger.last.end)
        for broker_id in self.brokers:
            if (broker := self.broker(broker_id)) is not None:
                if broker.metadata.image.bucket.url:
                    self._unaware.discard(broker_id)
                for replica in broker.replicas:
                    self.ledgers[replica.key].check_disk(replica, self.world.now_ms)
        for url, writers in self.world.stores.writers.items():
            if url != self.url and not writers.isdisjoint(self.brokers):
                raise ViolationError(f"a restored cluster writes to {url}")


def watching(clusters: Sequence[JudgedCluster]) -> AbstractContextManager[None]:
    """Report the elections and the commits of all leaders to their clusters, inside the block."""

    def observed(name: str, observe: Callable[[JudgedCluster, LocalReplica], None]) -> Callable[..., None]:
        method = getattr(LocalReplica, name)

        def wrapper(replica: LocalReplica, *args: Any) -> None:
            method(replica, *args)
            cluster = clusters[replica.local_id // IDS]
            try:
                if isinstance(replica.role, LeaderRole) and replica.log.failed is None:
                    observe(cluster, replica)
            except ViolationError as error:  # the node must not catch it
                cluster.world.simulator.checks.append(partial(_raise, error))

        return wrapper

    observers = {"_set_role": JudgedCluster.elected, "_set_high_watermark": JudgedCluster.committed}
    wrapped = [(LocalReplica, name, observed(name, observer)) for name, observer in observers.items()]
    return replaced(wrapped)


def _raise(error: ViolationError) -> None:
    raise error
