"""The rule that a restore has every record that was uploaded for its topics, or names the gap.

A record counts as uploaded once a committed catalog has it. The rule also covers a planned end: with a
healthy store, all committed records are uploaded before a topic is deleted, and before the cluster stops.

Partitions that may have had an unclean election do not count, since a later catalog may have fewer records.
"""

from collections.abc import Mapping
from contextlib import AbstractContextManager
from functools import partial
from typing import Any

from chaos.bucket.catalogs import JudgedCatalog
from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.judged_cluster import JudgedCluster
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.administrators import create_topic
from chaos.mirrors.operators import call
from chaos.simulation.planting import replaced
from kafkawire.errors import KafkaError
from kafkawire.private.backups import DESCRIBE_BACKUPS, RESTORE_TOPIC, RestoredTopic, RestoreTopic
from kafkawire.private.call import Nothing
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from kraft.process.events import Events
from kraft.server.broker.bucket.restore import cluster as cluster_restore
from kraft.server.data_directories import id_text
from metadata.configs.bucket_keys import STORE_URL
from metadata.configs.restore_keys import RESTORE_URL
from metadata.image import INTERNAL_TOPICS

FAREWELL = "farewell"
"""The topic that gets the last records before a planned end."""


def _last_catalogs(own: JudgedCluster) -> dict[bytes, JudgedCatalog]:
    """The last kept catalog of each topic, by the topic's id."""
    return {
        topic_id: judged
        for judged in own.catalogs.kept()
        for topic_id, topic in judged.catalog.topics.items()
        if not topic.is_pending and topic.name not in INTERNAL_TOPICS
    }


def _gap(own: JudgedCluster, topic_id: bytes, restored: JudgedCatalog, last: JudgedCatalog) -> int:
    """The topic's records in `last` that a restore of `restored` lacks."""
    if last.catalog.name.number < restored.catalog.name.number:  # deleted before the restored point
        return 0
    records = 0
    for key, copy in last.copies.items():
        if key[0] != topic_id or copy.ledger.may_fork:
            continue
        if key in restored.copies:
            restored_end = restored.copies[key].remote.end_offset
        else:  # records that retention has removed since then need no mention
            copies = (judged.copies[key] for judged in own.catalogs.judged.values() if key in judged.copies)
            restored_end = max(stored.remote.start_offset for stored in copies)
        records += max(0, copy.remote.end_offset - restored_end)
    return records


async def restore_topic(own: JudgedCluster, asked: RestoreTopic, cluster: ClusterClient) -> None:
    """Ask for a topic's restore, and judge the reply. Raises ViolationError and FAILURES."""
    uploaded = {
        topic_id: last
        for topic_id, last in _last_catalogs(own).items()
        if last.catalog.topics[topic_id].name == asked.topic
    }

    def still_kept() -> dict[bytes, JudgedCatalog]:
        oldest = own.image.bucket.expired_below
        return {topic_id: last for topic_id, last in uploaded.items() if last.catalog.name.number >= oldest}

    try:
        reply = await call(RESTORE_TOPIC, asked, cluster, own.brokers[0])
    except KafkaError as error:
        if asked.number is not None or "has no topic" not in error.message:
            raise
        if still_kept():
            raise ViolationError(f"the bucket has {asked.topic}, and its restore says: {error}") from None
        return
    _judge_reply(own, asked, reply, still_kept())
    own.world.exercised["choices of a topic's restore judged"] += 1


def _judge_reply(
    own: JudgedCluster, asked: RestoreTopic, reply: RestoredTopic, uploaded: Mapping[bytes, JudgedCatalog]
) -> None:
    others = [topic_id for topic_id in uploaded if id_text(topic_id) != reply.topic_id]
    if len(others) > reply.other_topic_count:
        raise ViolationError(f"the restore of {asked.topic} hides another topic of that name")
    point = reply.restore_point.number, reply.restore_point.time_ms
    restored = next(judged for judged in own.catalogs.judged.values() if judged.catalog.name[:2] == point)
    gap = sum(_gap(own, key, restored, last) for key, last in uploaded.items() if key not in others)
    newer = reply.newer
    is_named = newer is not None and (newer.is_lower_bound or newer.records >= gap)
    is_chosen_by_operator = asked.number is not None
    if gap and not (is_named and is_chosen_by_operator):
        raise ViolationError(f"the restore of {asked.topic} lacks {gap} uploaded records, and names {newer}")


class NamedGaps:
    """Collects the warnings in which the restore of a cluster names the records that it leaves out."""

    def __init__(self) -> None:
        self._warnings: list[dict[str, Any]] = []

    def listening(self) -> AbstractContextManager[None]:
        """Collect inside the block."""
        warnings = self._warnings

        class RecordedEvents(Events):
            def warning(self, event: str, /, **values: object) -> None:
                if event == "restore.leaves_out" and "records" in values:
                    warnings.append(values)

        return replaced([(cluster_restore, "Events", RecordedEvents)])

    def judge(self, own: JudgedCluster) -> None:
        """Judge a cluster whose metadata were just restored. Raises ViolationError."""
        old_cluster = own.ancestors[0]
        restored = old_cluster.catalogs.judged[own.image.restore.catalog]
        gap = sum(_gap(old_cluster, key, restored, last) for key, last in _last_catalogs(old_cluster).items())
        is_named = any(line["records"] >= gap or "at least" in line["reason"] for line in self._warnings)
        if gap and not is_named:
            raise ViolationError(f"the restore lacks {gap} uploaded records, and says {self._warnings}")
        own.world.exercised["restores that name a gap"] += bool(gap)
        self._warnings.clear()


async def write_last_record(own: JudgedCluster, cluster: ClusterClient) -> None:
    """Write to FAREWELL, and create the topic if it is missing."""
    await create_topic(Admin(cluster), FAREWELL, 1, {}, own.shape.replicas)
    async with IdempotentProducer(cluster, clock_ms=lambda: own.world.now_ms) as producer:
        await producer.send(FAREWELL, b"the last record")


async def delete_after_last_record(own: JudgedCluster, cluster: ClusterClient) -> None:
    """Delete FAREWELL at once after a write. Raises ViolationError if the bucket lacks a record."""
    await write_last_record(own, cluster)
    topic_id = own.image.topics.by_name[FAREWELL].topic_id.bytes
    await Admin(cluster).delete_topic(FAREWELL)
    _check_uploaded(own, topic_id, "its deletion")


def stop_after_last_record(own: JudgedCluster) -> None:
    """Stop all brokers at once after a write. Raises ViolationError if the bucket lacks a record."""
    own.do(partial(write_last_record, own))
    topic_id = own.image.topics.by_name[FAREWELL].topic_id.bytes
    left = list[None]()
    running = [process for broker in own.brokers if (process := own.machines[broker].process) is not None]
    for process in running:
        process.leave(partial(left.append, None))
    own.world.until("a broker does not stop", lambda: len(left) == len(running))
    _check_uploaded(own, topic_id, "a clean stop")


def _check_uploaded(own: JudgedCluster, topic_id: bytes, planned_end: str) -> None:
    last = _last_catalogs(own).get(topic_id)
    uploaded_end = 0 if last is None else last.copies[topic_id, 0].remote.end_offset
    committed_end = own.ledgers[topic_id, 0].last.end
    if uploaded_end < committed_end:
        raise ViolationError(
            f"the bucket has {uploaded_end} of {committed_end} records of {FAREWELL} after {planned_end}"
        )


def check_forgotten_url(old_cluster: JudgedCluster) -> None:
    """Restore a cluster without a new URL. Raises ViolationError unless its status says so."""
    old_cluster.faults.destroy()
    old_cluster.world.kill_clients()
    restored = scripted_cluster(
        {RESTORE_URL: old_cluster.url, STORE_URL: ""}, brokers=1, world=old_cluster.world
    )
    if restored.do(partial(call, DESCRIBE_BACKUPS, Nothing())).ended is None:
        raise ViolationError("a restored cluster has no backup, and does not say so")
