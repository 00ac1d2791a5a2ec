"""Clients that send their own fetches and searches by time, and compare each response with the ledgers."""

from collections.abc import Iterator, Mapping, Sequence

from chaos.bucket.conditions import SCRATCH
from chaos.bucket.judged_cluster import JudgedCluster
from chaos.bucket.ledger import Branch, split
from chaos.bucket.workloads import RepeatingClient
from chaos.cluster.checks.convergence import kept_by_consumer, visible_batches
from chaos.cluster.checks.invariants import ViolationError
from kafkawire.aliases import PartitionName
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest
from kafkawire.records import read_header, records
from kraft.client.cluster import ClusterClient
from metadata.image import INTERNAL_TOPICS

WAIT = 0.3
"""Seconds of a fetch's wait."""
TIMEOUT = 3.0
SIZES = (1, 400, 1 << 20, 1 << 20)


class Auditor(RepeatingClient):
    """Reads from the log starts and from random offsets, amid faults. Methods raise ViolationError."""

    _was_futile = False
    """Whether the last fetch has returned nothing at once."""

    def names(self) -> list[PartitionName]:
        """The partitions of the clients' topics that keep their ids."""
        return [name for name in self.own.partitions() if name[0] not in (*INTERNAL_TOPICS, SCRATCH)]

    def leader(self, name: PartitionName) -> int:
        """The leader in the committed metadata."""
        return self.own.image.topics.by_name[name[0]].partitions[name[1]].leader

    def _epoch(self, name: PartitionName) -> int:
        """With the newest epoch, a deposed leader refuses."""
        return self.own.image.topics.by_name[name[0]].partitions[name[1]].leader_epoch

    async def session(self, cluster: ClusterClient) -> None:
        broker_id = self.rng.choice(self.own.brokers)
        rng = self.rng
        if not (names := [name for name in self.names() if self.leader(name) == broker_id]):
            return
        if broker_id not in cluster.brokers:
            await cluster.metadata(())
        positions = {}
        is_committed = rng.random() < 0.6
        for name in names:
            start = self.own.ledger(name).catalog_start
            end = self.own.ledger(name).last.end
            positions[name] = rng.choice((start, rng.randint(min(start, end), end)))
        for _ in range(3):
            sizes = rng.choice(SIZES), rng.choice(SIZES)
            await self.fetch(cluster, broker_id, positions, sizes, is_committed=is_committed)
        await self.search(cluster, rng.choice(names), rng.random())

    async def fetch(
        self,
        cluster: ClusterClient,
        broker_id: int,
        positions: dict[PartitionName, int],
        sizes: tuple[int, int],
        *,
        is_committed: bool,
    ) -> Mapping[PartitionName, list[bytes]]:
        """Fetch once, and advance the positions. `sizes` limit the response, and each partition."""
        parts = [
            FetchPartition(*name, self._epoch(name), at, -1, -1, sizes[1]) for name, at in positions.items()
        ]
        request = FetchRequest(
            replica_id=-1,
            max_wait_ms=round(WAIT * 1000),
            min_bytes=1,
            max_bytes=sizes[0],
            isolation_level=int(is_committed),
            session_id=0,
            session_epoch=-1,
            partitions=parts,
            forgotten=[],
            rack_id="",
        )
        began = self.now
        response = await cluster.call(broker_id, ApiKey.FETCH, request, TIMEOUT)
        found = {(result.topic, result.partition): result for result in response.results}
        batches = {name: split(result.records.view) for name, result in found.items()}
        for problem in _broken_limits(
            [of_partition for of_partition in batches.values() if of_partition], *sizes
        ):
            raise ViolationError(problem)
        is_immediate = self.now - began < WAIT / 2
        has_nothing = all(_must_wait(result, positions[name]) for name, result in found.items())
        # One such response is no spin: an error ends the wait, and may be over at the partition's next read.
        was_futile = self._was_futile
        self._was_futile = is_immediate and bool(found) and has_nothing
        if was_futile and self._was_futile:
            raise ViolationError(f"two fetches of {positions} return nothing at once, so clients would spin")
        for name, result in found.items():
            self._check_error(name, positions[name], ErrorCode.of(result.error_code))
            if batches[name]:
                aborted = (result.aborted or ()) if is_committed else None
                positions[name] = self._check(name, positions[name], batches[name], aborted)
        return batches

    def _check_error(self, name: PartitionName, offset: int, error: ErrorCode) -> None:
        ledger = self.own.ledger(name)
        if error is ErrorCode.OFFSET_OUT_OF_RANGE:
            if offset >= ledger.deletable(self.now_ms()) and not ledger.may_fork:
                raise ViolationError(f"{offset} of {ledger.name} is kept, and out of range for a consumer")
        elif error and not error.retriable:
            raise ViolationError(f"a consumer gets {error.name} at {offset} of {ledger.name}")

    def _check(
        self,
        name: PartitionName,
        offset: int,
        batches: list[bytes],
        aborted: Sequence[tuple[int, int]] | None,
    ) -> int:
        ledger = self.own.ledger(name)
        end = read_header(batches[-1]).next_offset
        branch = ledger.branch_of(batches, offset, end, f"in a fetch at {offset}")
        if aborted is not None and not ledger.may_fork:
            visible = _ends(visible_batches(branch.between(offset, branch.end))) & _ends(batches)
            if wrong := visible ^ _ends(list(kept_by_consumer(b"".join(batches), aborted))):
                raise ViolationError(
                    f"read_committed shows or hides {min(wrong) - 1} of {ledger.name} wrongly"
                )
        is_remote = any(offset < replica.log.local_start_offset for replica in self.own.replicas(name))
        self.own.world.exercised["reads from the bucket"] += is_remote
        return end

    async def search(self, cluster: ClusterClient, name: PartitionName, share: float) -> bool:
        """Search the time of a record that lies at `share` of the log. Returns whether the search ended."""
        ledger = self.own.ledger(name)
        make = ListOffsetsRequest.ListOffsetsTopic
        if not ledger.last.entries or ledger.may_fork or ledger.was_compacted:
            return True
        time_ms = ledger.last.entries[int(share * len(ledger.last.entries))].header.base_timestamp
        request = ListOffsetsRequest(
            topics=[make(name[0], [make.ListOffsetsPartition(name[1], self._epoch(name), time_ms)])]
        )
        leader = self.leader(name)
        found = (await cluster.call(leader, ApiKey.LIST_OFFSETS, request, TIMEOUT)).topics[0].partitions[0]
        if not found.error_code:
            matches = list(_not_older(ledger.last, time_ms))
            start = ledger.deletable(self.now_ms())
            maybe_deleted = [match for match in matches if match < start]
            kept = [match for match in matches if match >= start]
            right = maybe_deleted + kept[:1]
            if found.offset not in right and not (found.offset == -1 and matches[0] < start):
                raise ViolationError(
                    f"a search by time in {ledger.name} gives {found.offset}, not {right[-1]}"
                )
            self.own.world.exercised["searches by time"] += 1
        return not found.error_code


class LastAuditor(Auditor):
    """Reads all partitions of a healed cluster, from their starts to their ends."""

    def __init__(self, own: JudgedCluster) -> None:
        super().__init__(own)
        self.positions = dict.fromkeys(self.names(), 0)
        self._read: dict[PartitionName, list[bytes]] = {name: [] for name in self.positions}

    async def session(self, cluster: ClusterClient) -> None:
        await cluster.metadata(())
        while self.positions:
            name, offset = next(iter(self.positions.items()))
            ledger = self.own.ledger(name)
            log = next(self.own.replicas(name)).log
            position = {name: max(offset, log.start_offset)}
            if position[name] < log.end_offset:
                sizes = (max(SIZES),) * 2
                is_committed = not ledger.may_fork
                found = await self.fetch(
                    cluster, self.leader(name), position, sizes, is_committed=is_committed
                )
                self.positions |= position
                if not found.get(name):
                    return
                self._read[name] += found[name]
            else:
                del self.positions[name]
                if not log.config.compacts:  # the cleaner may have removed a tombstone during the read
                    for problem in ledger.lost_keys(ledger.last, self._read[name], log.end_offset):
                        raise ViolationError(f"a consumer of {ledger.name} {problem}")
        self.stopping.set()


def _must_wait(result: FetchResult, offset: int) -> bool:
    """Whether a client would ask the same broker again for the same records."""
    if result.error_code:
        return result.error_code == ErrorCode.REPLICA_NOT_AVAILABLE
    return not result.records.size and offset < result.last_stable_offset


def _ends(batches: Sequence[bytes]) -> set[int]:
    return {header.next_offset for header in map(read_header, batches) if header.record_count}


def _not_older(branch: Branch, time_ms: int) -> Iterator[int]:
    for header, content, _ in branch.entries:
        if header.max_timestamp >= time_ms:
            yield from (record.offset for record in records(content, 0) if record.timestamp >= time_ms)


def _broken_limits(partitions: Sequence[Sequence[bytes]], most: int, most_each: int) -> Iterator[str]:
    """Only one batch of a response may exceed a limit."""
    sizes = [[len(batch) for batch in partition] for partition in partitions]
    if sum(map(sum, sizes)) > most and sum(map(len, sizes)) > 1:
        yield f"a fetch of at most {most} bytes returns the batches {sizes}"
    if sum(len(size) for size in sizes if sum(size) > most_each) > 1:
        yield f"a fetch of at most {most_each} bytes a partition returns the batches {sizes}"
