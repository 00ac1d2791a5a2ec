"""The operators' requests at a source and at its copy."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

import msgspec

from chaos.cluster.clients.administrators import Administrator
from chaos.cluster.plan import TOPIC
from chaos.mirrors.sides import Side
from chaos.mirrors.workloads import FAILURES, SideClient
from kafkawire.aliases import PartitionName
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private import mirrors as calls
from kafkawire.private.call import PrivateCall
from kafkawire.private.mirrors import MirrorProgress, MirrorSettings, ProblemKind, PutMirror, TopicTruncation
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.protocol.topics.create_partitions import CreatePartitionsRequest
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest
from kraft.client.cluster import ClusterClient

MIRROR = "mirror"
SETTINGS = MirrorSettings(refresh_ms=1500)
TIMEOUT = 60.0
"""Seconds. An operator waits for the outcome of a change, so that no old order overtakes a new order."""
MAX_PARTITIONS = 4


async def call(
    kind: PrivateCall[Any, Any], argument: object, cluster: ClusterClient, broker: int = -1
) -> Any:
    """Make a private call. Raises FAILURES."""
    request = PrivateCallRequest(kind.name, msgspec.json.encode(argument), int(TIMEOUT * 1000))
    response = await cluster.call_any(ApiKey.PRIVATE_CALL, request, TIMEOUT, first=broker)
    if response.error_code:
        raise KafkaError(ErrorCode(response.error_code), response.error_message or "")
    return kind.decode_reply(bytes(response.reply))


async def _describe(cluster: ClusterClient, *, refreshes: bool) -> list[MirrorProgress]:
    await cluster.metadata(())
    query = calls.ProgressQuery(MIRROR, refreshes)
    asked = (call(calls.DESCRIBE_MIRROR, query, cluster, broker) for broker in cluster.brokers)
    return list(await asyncio.gather(*asked))


async def await_equal_ends(partitions: list[PartitionName], cluster: ClusterClient) -> None:
    """Wait as a planned promotion does."""
    while True:
        shares = await _describe(cluster, refreshes=True)
        found = [partition for share in shares for partition in share.partitions]
        # The operator keeps the own offsets of a group that commits on both sides.
        groups = {group.state for share in shares for group in share.groups if not group.differences}
        is_sound = calls.GroupState.BEHIND not in groups and not any(share.problems for share in shares)
        if (
            is_sound
            and calls.is_every_duty_done(shares)
            and {(progress.topic, progress.partition) for progress in found} >= set(partitions)
            and all(
                progress.end == progress.source_end and progress.open_transaction is None
                for progress in found
            )
        ):
            return
        await asyncio.sleep(0.5)


async def elect_uncleanly(name: PartitionName, cluster: ClusterClient) -> None:
    """Let any running replica lead. Raises FAILURES."""
    request = ElectLeadersRequest(1, [ElectLeadersRequest.TopicPartitions(name[0], [name[1]])], 2000)
    await cluster.call_any(ApiKey.ELECT_LEADERS, request)


class Errand(SideClient):
    """Repeats a job until the job succeeds."""

    def __init__(self, side: Side, job: Callable[[ClusterClient], Awaitable[object]]) -> None:
        super().__init__(side)
        self._job = job

    async def session(self, cluster: ClusterClient) -> None:
        try:
            await self._job(cluster)
        except FAILURES as error:
            self.side.trace.detail("refused {!r}", error)
            raise
        self.stopping.set()


class SourceOperator(Administrator):
    """Also deletes records, mostly inside a batch, and adds partitions."""

    def __init__(self, side: Side, copy: Side) -> None:
        super().__init__(side.context, next(side.client_numbers))
        self.every = dict(side.rates.every)
        self._side = side
        self._actions |= {
            "trim": partial(self._trim, copy),
            "trim-uncopied": partial(self._trim, side),
            "grow": self._grow,
        }

    async def _trim(self, limit: Side, cluster: ClusterClient) -> None:
        index = self.rng.randrange(self.context.partitions)
        end = limit.ledger.end((TOPIC, index))
        offset = end if self.rng.random() < 0.25 else self.rng.randint(0, end)
        topic = DeleteRecordsRequest.DeleteRecordsTopic
        request = DeleteRecordsRequest([topic(TOPIC, [topic.DeleteRecordsPartition(index, offset)])], 1000)
        await cluster.refresh([TOPIC])
        await cluster.call((await cluster.leader(TOPIC, index)).node_id, ApiKey.DELETE_RECORDS, request, 2.0)

    async def _grow(self, cluster: ClusterClient) -> None:
        count = min(MAX_PARTITIONS, len(self._side.image.topics.by_name[TOPIC].partitions) + 1)
        topic = CreatePartitionsRequest.CreatePartitionsTopic(TOPIC, count, None)
        await cluster.call_any(ApiKey.CREATE_PARTITIONS, CreatePartitionsRequest([topic], 3000), TIMEOUT)


class CopyOperator(Administrator):
    """Also pauses the mirror. A `Mender` resumes the mirror."""

    def __init__(self, side: Side) -> None:
        super().__init__(side.context, next(side.client_numbers))
        self.every = dict(side.rates.every)
        paused = PutMirror(MIRROR, msgspec.structs.replace(SETTINGS, is_paused=True))
        self._actions["pause-mirror"] = partial(call, calls.PUT_MIRROR, paused)


class Mender(SideClient):
    """Resumes a paused mirror. Truncates a partition only if the mirror reports a problem that is true."""

    def __init__(self, side: Side, source: Side) -> None:
        super().__init__(side)
        self._source = source

    async def session(self, cluster: ClusterClient) -> None:
        await self.sleep_until(self.now + self.rng.uniform(0.5, 2.0))
        exercised = self.side.faults.exercised
        if self.side.image.mirrors[MIRROR].settings.is_paused:
            await call(calls.PUT_MIRROR, PutMirror(MIRROR, SETTINGS), cluster)
            exercised["mirrors resumed"] += 1
        if not any(self._truncations((TOPIC, index)) for index in self.indexes()):
            return
        for problem in [
            problem for share in await _describe(cluster, refreshes=False) for problem in share.problems
        ]:
            index = problem.partition
            if problem.topic == TOPIC and index is not None:
                offset = self._truncations((TOPIC, index)).get(problem.kind)
                if offset is not None and not self.stopping.is_set():
                    await call(
                        calls.TRUNCATE_MIRROR_TOPIC, TopicTruncation(MIRROR, TOPIC, {index: offset}), cluster
                    )
                    exercised[f"truncations after the problem {problem.kind.value}"] += 1

    def _truncations(self, name: PartitionName) -> Mapping[ProblemKind, int]:
        """The problems that a partition has, each with the offset of its remedy."""
        source = self._source.ledger
        ours = self.side.ledger.branches[name][-1]
        offsets: dict[ProblemKind, int] = {}
        if name in source.unclean:
            theirs = source.branches[name][-1]
            start = self.side.ledger.starts[name]
            lost = (
                base
                for base, batch in ours.batches.items()
                if not theirs.has(*batch, compacts=False, start=start)
            )
            offsets[ProblemKind.DIVERGED] = next(lost, ours.end)
        return offsets
