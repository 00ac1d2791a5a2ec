"""All that clients can see of a cluster, as JSON by subject, and the differences between two such views."""

import asyncio
import itertools
from collections.abc import Collection, Mapping
from typing import Any
from urllib.parse import unquote

import msgspec

from kafkawire.access.acls import AclFilter
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.metadata_client import MetadataResponse
from kafkawire.protocol.configs.describe_client_quotas import DescribeClientQuotasRequest
from kafkawire.protocol.configs.describe_configs import DescribeConfigsRequest
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest
from kafkawire.protocol.records.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from kafkawire.protocol.security.describe_acls import DescribeAclsRequest
from kafkawire.protocol.security.describe_user_scram_credentials import DescribeUserScramCredentialsRequest
from kafkawire.protocol.share_groups.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from kafkawire.protocol.topics.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest
from kafkawire.protocol.topics.list_partition_reassignments import ListPartitionReassignmentsRequest
from kafkawire.protocol.transactions.describe_producers import DescribeProducersRequest
from kafkawire.protocol.transactions.describe_transactions import DescribeTransactionsRequest
from kraft.client.cluster import ClusterClient
from kraft.client.coordinators import CoordinatorType
from kraft.client.errors import SecurityError
from kraft.client.security.options import Security
from kraft.client.security.passwords import ScramLogin
from metadata.configs.takeover_keys import KEPT_POLICY, KEPT_RETENTION
from metadata.records import ConfigResourceType, ScramMechanism
from tests.takeover.oracle.clients import Partition, read
from tests.takeover.oracle.requests import OPTIONS, ask, ask_coordinator, error_codes
from tests.waiting import FAILED_REQUESTS, until

View = dict[str, Any]
Bounds = dict[str, tuple[int, int]]
"""The start and end offset of each partition, by a name such as `orders-0`."""

GROUPS = ("billing", "audit/eu", "in transaction")
QUEUE = "workers"
TRANSACTIONAL_IDS = ("payer-1", "payer-2", "payer:3")
"""Histories use only these names. A listing would omit the names of a coordinator that has yet to load."""

_REMOVED_SETTINGS = {"message.downconversion.enable"}
"""Kafka 4 has removed these settings, and a takeover drops them."""
_SET_BY_CONTROLLERS = {"min.insync.replicas": "1"}
"""The controllers of Kafka 4, and ours, store this default for all brokers (KIP-966)."""
_SOURCES = {ConfigResourceType.TOPIC: 1, ConfigResourceType.BROKER: 2, ConfigResourceType.GROUP: 8}
_SOURCE_OF_ALL_BROKERS = 3
_EARLIEST = -2
_LATEST = -1


def password_of(user: str) -> str:
    return f"secret of {user}"


async def bounds_of(bootstrap: str) -> Bounds:
    """The bounds of the users' partitions, once no transaction is about to end."""
    async with ClusterClient(bootstrap, OPTIONS) as cluster:
        observer = _Observer(cluster)
        await observer.transactions()
        return await until(observer.bounds, lambda _: True, despite=FAILED_REQUESTS)


async def open_transactions(bootstrap: str) -> View:
    """The producers that have an open transaction, by the name of the partition."""
    async with ClusterClient(bootstrap, OPTIONS) as cluster:
        found = await until(_Observer(cluster).open_transactions, lambda _: True, despite=FAILED_REQUESTS)
    return _as_json(found)


async def observe(
    bootstrap: str, reached: Bounds | None = None, *, logins: str | None = None, hides_revived: bool = False
) -> View:
    """Wait until all replicas are in sync, and look at everything.

    A restarted leader may begin with an old high watermark, so this also waits for the ends of `reached`.
    With `hides_revived`, the view begins at the starts of `reached`.
    Each user logs in at `logins`, the address of a listener with SCRAM.
    """
    async with ClusterClient(bootstrap, OPTIONS) as cluster:
        observer = _Observer(cluster)
        await until(observer.unsettled, lambda reasons: not reasons, despite=FAILED_REQUESTS)
        view = await observer.transactions()
        reached = reached or {}
        bounds = await until(
            observer.bounds, lambda seen: not _short_of(seen, reached), despite=FAILED_REQUESTS
        )
        if hides_revived:
            bounds = {name: (max(start, reached[name][0]), end) for name, (start, end) in bounds.items()}
        stable = await until(lambda: observer.stable(bounds), lambda _: True, despite=FAILED_REQUESTS)
        view |= await _records(bootstrap, bounds, stable)
        view |= await until(lambda: observer.partitions(bounds, stable, view), despite=FAILED_REQUESTS)
        view |= await observer.topics() | await observer.groups(bounds) | await observer.access()
    if logins is not None:
        view |= await _logins(logins, view["users"])
    return _as_json(view)


async def elect_preferred_leaders(bootstrap: str) -> None:
    """Let the first replica of each partition lead. Each replica has been compacted on its own."""
    async with ClusterClient(bootstrap, OPTIONS) as cluster:
        await until(_Observer(cluster).unsettled, lambda reasons: not reasons, despite=FAILED_REQUESTS)
        request = ElectLeadersRequest(0, None)
        harmless = [ErrorCode.ELECTION_NOT_NEEDED]
        await ask(cluster, ApiKey.ELECT_LEADERS, request, accepted=harmless)
        await until(
            lambda: cluster.metadata(None),
            lambda seen: all(p.leader == p.replicas[0] for topic in seen.topics for p in topic.partitions),
            despite=FAILED_REQUESTS,
        )


async def demote(bootstrap: str, brokers: Collection[int]) -> View:
    """Put these brokers last among the replicas of each partition. Returns the topics as they were before.

    A broker that was away still has records that the others have compacted. Kafka keeps those, but a node
    copies such a log again.
    """
    async with ClusterClient(bootstrap, OPTIONS) as cluster:
        observer = _Observer(cluster)
        await until(observer.unsettled, lambda reasons: not reasons, despite=FAILED_REQUESTS)
        before = {key: value for key, value in (await observer.topics()).items() if key.startswith("topic ")}
        asked = AlterPartitionReassignmentsRequest.ReassignableTopic
        moves = []
        for topic in (await cluster.metadata(None)).topics:
            partitions = [
                asked.ReassignablePartition(each.partition, sorted(each.replicas, key=brokers.__contains__))
                for each in topic.partitions
                if each.replicas[0] in brokers
            ]
            if partitions and not topic.name.startswith("__"):
                moves.append(asked(topic.name, partitions))
        request = AlterPartitionReassignmentsRequest(topics=moves)
        await ask(cluster, ApiKey.ALTER_PARTITION_REASSIGNMENTS, request)
        await until(
            lambda: cluster.metadata([each.name for each in moves]),
            lambda seen: all(
                each.replicas[0] not in brokers or set(each.replicas) <= set(brokers)
                for topic in seen.topics
                for each in topic.partitions
            ),
            despite=FAILED_REQUESTS,
        )
    return _as_json(before)


async def settings_and_users(bootstrap: str, logins: str) -> View:
    """The subjects that Kafka's own restart can get wrong, when it replays many metadata records at once.

    A topic then inherits the settings of a deleted topic of the same name (`ConfigurationsDelta`), and the
    deletion of one user can hide another user (`ScramDelta`).
    """
    async with ClusterClient(bootstrap, OPTIONS) as cluster:
        observer = _Observer(cluster)
        view = await observer.topics() | await observer.access()
    kept = {key: value for key, value in view.items() if key.startswith(("settings of topic", "users"))}
    return _as_json(kept | await _logins(logins, view["users"]))


def _as_json(view: View) -> View:
    return msgspec.json.decode(msgspec.json.encode(view))


def bounds_in(view: View) -> Bounds:
    prefix = "offsets of "
    return {
        subject.removeprefix(prefix): (offsets["start"], offsets["end"])
        for subject, offsets in view.items()
        if subject.startswith(prefix)
    }


def differences(expected: View, seen: View) -> list[str]:
    """A line for each subject that differs, unless Kafka is known to tell less than a node does."""
    lines = []
    for subject in sorted(expected.keys() | seen.keys()):
        wanted = expected.get(subject)
        got = seen.get(subject)
        if subject == "transactions" and wanted is None:  # Kafka 2.8 cannot describe them
            continue
        if wanted is not None and got is not None:
            if subject == "settings of all brokers":
                wanted = _SET_BY_CONTROLLERS | wanted
                got = _SET_BY_CONTROLLERS | got
            elif subject.startswith("producers of "):
                got = _without_forgotten_producers(got, wanted)
            elif subject.startswith("offsets of "):
                wanted = _with_missed_times(wanted, got, expected[subject.replace("offsets", "records", 1)])
        if wanted != got:
            lines.append(f"{subject}{_first_difference(wanted, got)}")
    return lines


def with_kept_transactions(expected: View, seen: View, were_open: View) -> View:
    """Kafka's view after its restart, with the open transactions that only the nodes have kept.

    After a kill, Kafka may drop the snapshots below a log's start. A partition then forgets a transaction
    whose batches were all deleted, although the coordinator still has it. `were_open` is what Kafka showed
    before its stop. Such a transaction hides all records of the partition from `read_committed`.
    """
    expected = dict(expected)
    for name, (start, _) in bounds_in(expected).items():
        known = expected[f"producers of {name}"]
        shown = seen.get(f"producers of {name}", [])
        known_ids = {each[0] for each in known}
        forgotten = [each for each in were_open.get(name, []) if each[3] < start and each[0] not in known_ids]
        if kept := [each for each in forgotten if each in shown]:
            expected[f"producers of {name}"] = sorted(known + kept)
            expected[f"offsets of {name}"] = expected[f"offsets of {name}"] | {"stable": start}
            expected[f"committed of {name}"] = []
    return expected


def _without_forgotten_producers(producers: list[Any], known: list[Any]) -> list[Any]:
    """Kafka's restart may forget a producer whose batches were deleted. This drops no open transaction."""
    known_ids = {each[0] for each in known}
    return [each for each in producers if each[0] in known_ids or each[3] != -1]


def _with_missed_times(offsets: dict[str, Any], seen: dict[str, Any], records: list[Any]) -> dict[str, Any]:
    """Where Kafka finds no offset for a time, accept one that skips no record of that time or later.

    Kafka searches only the first segment with a late enough batch, even if that batch was emptied or deleted.
    """
    found = dict(seen["by_time"])

    def is_right(time: int) -> bool:
        return time in found and not any(each[3] >= time for each in records if each[0] < found[time])

    by_time = [[time, found[time] if at == -1 and is_right(time) else at] for time, at in offsets["by_time"]]
    return offsets | {"by_time": by_time}


def _first_difference(wanted: Any, got: Any) -> str:
    if isinstance(wanted, dict) and isinstance(got, dict):
        key = next(key for key in [*wanted, *got] if wanted.get(key, ...) != got.get(key, ...))
        return f", {key}{_first_difference(wanted.get(key), got.get(key))}"
    if isinstance(wanted, list) and isinstance(got, list):
        first = next(pair for pair in itertools.zip_longest(wanted, got) if pair[0] != pair[1])
        return f": expected {len(wanted)} items, saw {len(got)}; first expected {first[0]}, saw {first[1]}"
    return f": expected {str(wanted)[:200]}, saw {str(got)[:200]}"


def _short_of(seen: Bounds, reached: Bounds) -> list[str]:
    return [name for name, (_, end) in reached.items() if name in seen and seen[name][1] < end]


async def _records(bootstrap: str, bounds: Bounds, stable: Mapping[str, int]) -> View:
    """A consumer of Kafka finds no end if an open transaction has begun before the partition's start."""
    starts = {partition_of(name): start for name, (start, _) in bounds.items()}
    records = await asyncio.to_thread(read, bootstrap, starts, "read_uncommitted")
    decided = {each: start for each, start in starts.items() if stable["{}-{}".format(*each)] > start}
    committed = await asyncio.to_thread(read, bootstrap, decided, "read_committed")
    view: View = {}
    for name in bounds:
        view[f"records of {name}"] = records[partition_of(name)]
        view[f"committed of {name}"] = [record[0] for record in committed.get(partition_of(name), ())]
    return view


def partition_of(name: str) -> Partition:
    topic, _, number = name.rpartition("-")
    return topic, int(number)


async def _logins(bootstrap: str, users: list[Any]) -> View:
    return {"logins": [[user, way, await _logs_in(bootstrap, user, way)] for user, way, _ in users]}


async def _logs_in(bootstrap: str, user: str, mechanism: str) -> bool:
    security = Security(sasl=ScramLogin(mechanism, user, password_of(user)))
    try:
        async with ClusterClient(bootstrap, msgspec.structs.replace(OPTIONS, security=security)) as cluster:
            await cluster.metadata(())
    except SecurityError:
        return False
    return True


class _Observer:
    def __init__(self, cluster: ClusterClient) -> None:
        self._cluster = cluster

    async def unsettled(self) -> list[object]:
        moves = await ask(
            self._cluster, ApiKey.LIST_PARTITION_REASSIGNMENTS, ListPartitionReassignmentsRequest()
        )
        metadata = await self._cluster.metadata(None)
        partitions = [(topic.name, each) for topic in metadata.topics for each in topic.partitions]
        behind = [
            (name, each)
            for name, each in partitions
            if each.leader not in self._cluster.brokers or set(each.isr) != set(each.replicas) or each.offline
        ]
        return [*moves.topics, *behind] if partitions else ["no topics"]

    async def bounds(self) -> Bounds:
        return {
            "{}-{}".format(*partition): (
                await self._offset(leader, partition, _EARLIEST),
                await self._offset(leader, partition, _LATEST),
            )
            for partition, leader in _leaders(await self._cluster.metadata(None)).items()
        }

    async def stable(self, bounds: Bounds) -> dict[str, int]:
        """The last stable offset of each partition, but at least its start."""
        leaders = _leaders(await self._cluster.metadata(None))
        offsets = {}
        for name, (start, _) in bounds.items():
            partition = partition_of(name)
            offsets[name] = max(
                start, await self._offset(leaders[partition], partition, _LATEST, is_committed=True)
            )
        return offsets

    async def open_transactions(self) -> View:
        return {
            "{}-{}".format(*partition): [
                each for each in await self._producers(leader, partition) if each[3] != -1
            ]
            for partition, leader in _leaders(await self._cluster.metadata(None)).items()
        }

    async def partitions(self, bounds: Bounds, stable: Mapping[str, int], records: View) -> View:
        leaders = _leaders(await self._cluster.metadata(None))
        view: View = {}
        for name in bounds:
            partition = partition_of(name)
            own = records[f"records of {name}"]
            leader = leaders[partition]
            times = sorted({record[3] + later for record in own[:: len(own) // 3 + 1] for later in (0, 1)})
            by_time = [(time, await self._offset(leader, partition, time)) for time in times]
            view[f"producers of {name}"] = await self._producers(leader, partition)
            view[f"offsets of {name}"] = {
                "start": bounds[name][0],
                "end": bounds[name][1],
                "stable": stable[name],
                "by_time": by_time,
                "epoch_ends": [
                    [epoch, await self._epoch_end(leader, partition, epoch)]
                    for epoch in sorted({record[1] for record in own})
                ],
            }
        return view

    async def _ask_leader(self, leader: int, key: ApiKey, request: object) -> Any:
        """Ask once, since the leader may have changed. Raises ConnectionError for an error code."""
        response = await self._cluster.call(leader, key, request)
        if any(error_codes(response)):
            raise ConnectionError(f"{request} got {response}")
        return response.topics[0].partitions[0]

    async def _offset(
        self, leader: int, partition: Partition, time: int, *, is_committed: bool = False
    ) -> int:
        topic = ListOffsetsRequest.ListOffsetsTopic
        asked = topic(partition[0], [topic.ListOffsetsPartition(partition[1], timestamp=time)])
        request = ListOffsetsRequest(isolation_level=int(is_committed), topics=[asked])
        return (await self._ask_leader(leader, ApiKey.LIST_OFFSETS, request)).offset

    async def _epoch_end(self, leader: int, partition: Partition, epoch: int) -> int:
        topic = OffsetForLeaderEpochRequest.OffsetForLeaderTopic
        asked = topic(partition[0], [topic.OffsetForLeaderPartition(partition[1], leader_epoch=epoch)])
        request = OffsetForLeaderEpochRequest(-1, [asked])
        return (await self._ask_leader(leader, ApiKey.OFFSET_FOR_LEADER_EPOCH, request)).end_offset

    async def _producers(self, leader: int, partition: Partition) -> list[Any]:
        request = DescribeProducersRequest(
            [DescribeProducersRequest.TopicRequest(partition[0], [partition[1]])]
        )
        described = await self._ask_leader(leader, ApiKey.DESCRIBE_PRODUCERS, request)
        return sorted(
            (each.producer_id, each.producer_epoch, each.last_sequence, each.current_txn_start_offset)
            for each in described.active_producers
        )

    async def topics(self) -> View:
        metadata = await self._cluster.metadata(None)
        view: View = {"cluster id": metadata.cluster_id}
        for topic in metadata.topics:
            replicas = [each.replicas for each in sorted(topic.partitions, key=lambda each: each.partition)]
            view[f"topic {topic.name}"] = {"id": topic.topic_id.hex(), "replicas": replicas}
            view[f"settings of topic {topic.name}"] = await self._settings(
                ConfigResourceType.TOPIC, topic.name
            )
        view["settings of all brokers"] = await self._settings(ConfigResourceType.BROKER, "")
        for broker in list(self._cluster.brokers):
            view[f"settings of broker {broker}"] = await self._settings(
                ConfigResourceType.BROKER, str(broker)
            )
        return view

    async def _settings(self, kind: ConfigResourceType, name: str) -> dict[str, str]:
        request = DescribeConfigsRequest([DescribeConfigsRequest.DescribeConfigsResource(kind, name, None)])
        node = int(name) if kind is ConfigResourceType.BROKER and name else None
        (result,) = (await ask(self._cluster, ApiKey.DESCRIBE_CONFIGS, request, node=node)).results
        source = _SOURCES[kind] if name else _SOURCE_OF_ALL_BROKERS
        own = (each for each in result.configs if each.config_source == source)
        left_out = {*_REMOVED_SETTINGS, KEPT_RETENTION, KEPT_POLICY}  # Kafka has the last two in its file
        return {each.name: each.value for each in own if each.name not in left_out}

    async def groups(self, bounds: Bounds) -> View:
        """Omits the offsets of deleted topics, which Kafka removes some time later."""
        view: View = {}
        for group in GROUPS:
            request = OffsetFetchRequest(
                groups=[OffsetFetchRequest.OffsetFetchRequestGroup(group, topics=None)]
            )
            response = await ask_coordinator(
                self._cluster, CoordinatorType.GROUP, group, ApiKey.OFFSET_FETCH, request
            )
            view[f"group {group}"] = {
                name: (each.committed_offset, each.committed_leader_epoch, each.metadata)
                for topic in response.groups[0].topics
                for each in topic.partitions
                if (name := f"{topic.name}-{each.partition_index}") in bounds
            }
        if any(each.name == "__share_group_state" for each in (await self._cluster.metadata(None)).topics):
            asked = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup(QUEUE, None)
            key = ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS
            request = DescribeShareGroupOffsetsRequest([asked])
            response = await ask_coordinator(self._cluster, CoordinatorType.GROUP, QUEUE, key, request)
            view[f"queue {QUEUE}"] = {
                name: each.start_offset
                for topic in response.groups[0].topics
                for each in topic.partitions
                if (name := f"{topic.topic_name}-{each.partition_index}") in bounds
            }
            view[f"settings of group {QUEUE}"] = await self._settings(ConfigResourceType.GROUP, QUEUE)
        return view

    async def transactions(self) -> View:
        """Waits for the markers of ending transactions. Kafka 2.8 cannot describe transactions."""
        await until(lambda: self._cluster.metadata(()), lambda seen: seen.brokers, despite=FAILED_REQUESTS)
        connection = await until(
            lambda: self._cluster.connection(min(self._cluster.brokers)), despite=FAILED_REQUESTS
        )
        if not connection.supports(ApiKey.DESCRIBE_TRANSACTIONS):
            return {}
        states = {
            name: await until(
                lambda name=name: self._transaction(name), lambda s: "Prepare" not in s["state"]
            )
            for name in TRANSACTIONAL_IDS
        }
        return {"transactions": states}

    async def _transaction(self, name: str) -> dict[str, Any]:
        key = ApiKey.DESCRIBE_TRANSACTIONS
        request = DescribeTransactionsRequest([name])
        unused = [ErrorCode.TRANSACTIONAL_ID_NOT_FOUND]
        response = await ask_coordinator(
            self._cluster, CoordinatorType.TRANSACTION, name, key, request, unused
        )
        (state,) = response.transaction_states
        if state.error_code:
            return {"state": "unused"}
        return {
            "state": state.transaction_state,
            "producer": [state.producer_id, state.producer_epoch],
            "timeout": state.transaction_timeout_ms,
            "partitions": sorted(
                f"{topic.topic}-{each}" for topic in state.topics for each in topic.partitions
            ),
        }

    async def access(self) -> View:
        """Kafka 2.8 describes users by their URL-encoded names."""
        acls = await ask(self._cluster, ApiKey.DESCRIBE_ACLS, DescribeAclsRequest(*AclFilter()))
        quotas = await ask(self._cluster, ApiKey.DESCRIBE_CLIENT_QUOTAS, DescribeClientQuotasRequest())
        key = ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS
        everybody = DescribeUserScramCredentialsRequest(None)
        users = await ask(self._cluster, key, everybody)
        return {
            "acls": sorted(
                (each.resource_type, each.resource_name, each.pattern_type, *msgspec.structs.astuple(acl))
                for each in acls.resources
                for acl in each.acls
            ),
            "quotas": sorted(
                (sorted(f"{part.entity_type} {part.entity_name!r}" for part in each.entity), q.key, q.value)
                for each in quotas.entries
                for q in each.values
            ),
            "users": sorted(
                (unquote(each.user), ScramMechanism(info.mechanism).label, info.iterations)
                for each in users.results
                for info in each.credential_infos
            ),
        }


def _leaders(metadata: MetadataResponse) -> Mapping[Partition, int]:
    """The leader of each partition of the users' topics."""
    topics = (topic for topic in metadata.topics if not topic.name.startswith("__"))
    return {(topic.name, each.partition): each.leader for topic in topics for each in topic.partitions}
