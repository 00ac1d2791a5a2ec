"""The operator's requests. Each coroutine raises FAILURES."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace

from chaos.bucket import restores
from chaos.bucket.conditions import EVENTS, SCRATCH
from chaos.bucket.judged_cluster import JudgedCluster
from chaos.bucket.workloads import EVENT_PARTITIONS, RepeatingClient
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.administrators import Administrator
from chaos.cluster.clients.operator_client import ConfigTarget
from chaos.mirrors.operators import call
from chaos.mirrors.workloads import FAILURES
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import CREATE_BACKUP, CreateBackup, CreatedBackup, RestoreTopic
from kafkawire.private.restore_points import RELEASE_POINT, ReleasePoint
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from replication.backups.kept_points import needs_person
from replication.backups.names import CatalogName

REVIVED = "revived"
"""The new name of a restored topic."""


async def configure(target: ConfigTarget, values: Mapping[str, str], cluster: ClusterClient) -> None:
    """Set configs."""
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    configs = [resource.AlterableConfig(name=key, value=value) for key, value in values.items()]
    request = IncrementalAlterConfigsRequest([resource(*target, configs)])
    (result,) = (await cluster.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, request)).responses
    if result.error_code:
        raise KafkaError(ErrorCode.of(result.error_code), result.error_message or "")


async def create_backup(own: JudgedCluster, cluster: ClusterClient) -> None:
    """Wait for a restore point. Raises ViolationError if the point lacks a batch from before the request."""
    ends = {key: (ledger.last, ledger.last.end) for key, ledger in own.ledgers.items()}
    reply = CreatedBackup("")
    while (point := reply.restore_point) is None:
        await asyncio.sleep(0.1 if reply.ticket else 0.0)
        reply = await call(CREATE_BACKUP, CreateBackup(reply.ticket), cluster)
    judged = next(judged for judged in own.catalogs.committed if judged.catalog.name.number == point.number)
    for key, (branch, end) in ends.items():
        ledger = own.ledgers[key]
        found = judged.copies[key].remote.end_offset if key in judged.copies else 0
        must_still_have_them = branch is ledger.last and not ledger.is_deleted
        if (found < end and must_still_have_them) or not point.is_whole:
            raise ViolationError(
                f"{ledger.name} had {end} before a request, and {found} in the reply {point}"
            )
    own.world.exercised["backups on request"] += 1


async def restore_topic(own: JudgedCluster, topic: str, share: float, cluster: ClusterClient) -> None:
    """Restore a topic from the point at `share` of the kept points. Beyond them, the cluster chooses."""
    if REVIVED not in own.image.topics:
        catalogs = (judged.catalog for judged in own.catalogs.kept() if judged.catalog.name.is_whole)
        numbers = [
            catalog.name.number
            for catalog in catalogs
            if any(saved.name == topic for saved in catalog.topics.values())
        ]
        number = next(iter(numbers[int(share * len(numbers)) :]), None)
        await restores.restore_topic(own, RestoreTopic(topic, REVIVED, number=number), cluster)


async def delete_restored_topic(own: JudgedCluster, cluster: ClusterClient) -> None:
    """Delete the restored topic. Its objects must stay for the kept catalogs."""
    if REVIVED in own.image.topics:
        await Admin(cluster).delete_topic(REVIVED)


def dropped_points(own: JudgedCluster) -> list[str]:
    """The names of the points that the brokers keep for dropped records, or at a fork."""
    catalogs = filter(None, map(CatalogName.parse, own.store.objects))
    return [name.kept_as for name in catalogs if needs_person(name.kept_as)]


async def release_dropped_points(own: JudgedCluster, cluster: ClusterClient) -> None:
    """Give up the records that unclean elections have dropped."""
    for name in dropped_points(own):
        if not (await call(RELEASE_POINT, ReleasePoint(name), cluster)).is_done:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, f"{name} is not released yet")


class Errand(RepeatingClient):
    """Repeats a job until the job succeeds. `refusal` is the last error."""

    def __init__(self, own: JudgedCluster, job: Callable[[ClusterClient], Awaitable[object]]) -> None:
        super().__init__(own)
        self.refusal = "no answer"
        self._job = job

    async def session(self, cluster: ClusterClient) -> None:
        try:
            await self._job(cluster)
        except FAILURES as error:
            self.refusal = str(error)
            raise
        self.stopping.set()


class BackupCreator(RepeatingClient):
    """Asks for restore points."""

    async def session(self, cluster: ClusterClient) -> None:
        await self.sleep_until(self.now + self.rng.expovariate(0.3))
        if not self.stopping.is_set():
            await create_backup(self.own, cluster)


class TopicOperator(Administrator):
    """Moves the replicas of any topic. Also deletes records, mostly inside a batch."""

    def __init__(self, own: JudgedCluster) -> None:
        super().__init__(own.context, next(own.world.client_numbers))
        self.every = dict(own.rates.every)
        self._own = own
        self._actions["trim"] = self._trim

    async def _reassign(self, cluster: ClusterClient) -> None:
        for topic, index in self.rng.sample(names := self._own.partitions(), min(2, len(names))):
            self.context = replace(self.context, topic=topic, partitions=index + 1)
            if topic != SCRATCH:
                await super()._reassign(cluster)

    async def _trim(self, cluster: ClusterClient) -> None:
        if EVENTS not in self._own.image.topics:
            return
        index = self.rng.randrange(EVENT_PARTITIONS)
        ledger = self._own.ledger((EVENTS, index))
        offset = ledger.last.end if self.rng.random() < 0.15 else self.rng.randint(0, ledger.last.end)
        ledger.trimmed = max(ledger.trimmed, offset)
        self._own.world.trace.note("trim", ledger.name, offset)
        topic = DeleteRecordsRequest.DeleteRecordsTopic
        request = DeleteRecordsRequest([topic(EVENTS, [topic.DeleteRecordsPartition(index, offset)])], 1000)
        await cluster.refresh([EVENTS])
        await cluster.call((await cluster.leader(EVENTS, index)).node_id, ApiKey.DELETE_RECORDS, request, 2.0)
