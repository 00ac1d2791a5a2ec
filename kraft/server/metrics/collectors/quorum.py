"""Collects a node's view of the metadata quorum: as a voter, or as a broker that observes."""

import math
import time
from collections import Counter, deque

import cbor2

from kraft.server.broker.broker import BrokerServer
from kraft.server.controller.quorum_links import SentOrReceived
from kraft.server.controller.quorum_member import QuorumMember
from kraft.server.metrics.catalogue import NodeMetrics, QuorumMetrics
from kraft.server.metrics.exposition import Exposition
from kraft.server.metrics.rates import WINDOW, RecentRatio
from kraft.server.quorum.links import RaftMessage


class VoterCollector:
    """Collects a voter's metrics. Messages and elections count from the collector's creation."""

    def __init__(self, member: QuorumMember) -> None:
        self._member = member
        self._messages: Counter[SentOrReceived] = Counter()
        self._bytes: Counter[SentOrReceived] = Counter()
        self._offset = member.service.image.offset
        self._leadership = member.service.leadership
        self._appended = 0
        self._fetched = 0
        self._elections = 0
        self._append_rate = RecentRatio()
        self._fetch_rate = RecentRatio()
        self._latency = RecentRatio()
        self._leaderless_since: float | None = None
        self._election_times: deque[tuple[float, float]] = deque(maxlen=100)
        """The end and the seconds of the latest times without a known leader."""
        self._scraped_at = time.monotonic()
        member.links.observers.append(self._count_message)
        member.service.observe(self._count_changes)

    def _count_message(self, direction: SentOrReceived, message: RaftMessage) -> None:
        self._messages[direction] += 1
        self._bytes[direction] += len(cbor2.dumps(message))

    def _count_changes(self) -> None:
        service = self._member.service
        records = service.image.offset - self._offset
        self._offset = service.image.offset
        if service.active:
            self._appended += records
        else:
            self._fetched += records
        if service.leadership.leader_id is not None and service.leadership != self._leadership:
            self._leadership = service.leadership
            self._elections += 1
        if service.leadership.leader_id is None:
            self._leaderless_since = self._leaderless_since or time.monotonic()
        elif self._leaderless_since is not None:
            now = time.monotonic()
            self._election_times.append((now, now - self._leaderless_since))
            self._leaderless_since = None

    def _longest_election(self, now: float) -> float:
        """Milliseconds, over two windows or since the previous scrape."""
        since = min(now - 2 * WINDOW, self._scraped_at)
        self._scraped_at = now
        return max((took * 1000 for ended, took in self._election_times if ended >= since), default=math.nan)

    async def __call__(self, out: Exposition) -> None:
        driver = self._member.driver
        links = self._member.links
        status = driver.status()
        vote = driver.log.getVotedForNodeId()
        states = {status.node_id: "leader", None: "unattached"}
        state = states.get(status.leader_id, "follower") if driver.is_voter else "observer"
        out.add(NodeMetrics.RAFT_STATE, 1, state)
        out.add(NodeMetrics.RAFT_LEADER, -1 if status.leader_id is None else status.leader_id)
        out.add(QuorumMetrics.EPOCH, status.term)
        out.add(QuorumMetrics.VOTE, -1 if vote is None else vote)
        out.add(QuorumMetrics.HIGH_WATERMARK, status.high_watermark)
        out.add(QuorumMetrics.LOG_END, driver.log.last_index + 1)
        out.add(QuorumMetrics.VOTERS, len(driver.voters.ids))
        out.add(QuorumMetrics.CONNECTED, len({status.node_id, *links.connected()} & {*driver.voters.ids}))
        if status.leader_id == status.node_id:
            for voter in status.voters:
                out.add(
                    QuorumMetrics.VOTER_LAG,
                    max(0, status.high_watermark - voter.log_end_offset),
                    voter.node_id,
                )
        out.add(QuorumMetrics.LEADER_CHANGES, self._elections)
        out.add(QuorumMetrics.SNAPSHOTS, driver.counters.snapshots_taken)
        out.add(QuorumMetrics.SENT, self._messages["sent"])
        out.add(QuorumMetrics.SENT_BYTES, self._bytes["sent"])
        out.add(QuorumMetrics.RECEIVED, self._messages["received"])
        out.add(QuorumMetrics.RECEIVED_BYTES, self._bytes["received"])
        now = time.monotonic()
        commits = self._member.service.commit_times
        out.add(QuorumMetrics.ELECTION_TIME, self._longest_election(now))
        out.add(QuorumMetrics.APPEND_RATE, self._append_rate.per_second(self._appended, now))
        out.add(NodeMetrics.RAFT_FETCH_RATE, self._fetch_rate.per_second(self._fetched, now))
        out.add(
            QuorumMetrics.COMMIT_LATENCY, self._latency.read(commits.seconds * 1000, commits.count, now) or 0
        )


class ObserverCollector:
    """Collects the quorum metrics of a node that is only a broker."""

    def __init__(self, broker: BrokerServer) -> None:
        self._broker = broker
        self._fetch_rate = RecentRatio()

    async def __call__(self, out: Exposition) -> None:
        controller = self._broker.controller
        offset = self._broker.metadata.image.offset
        is_reached = any(
            peer.connected and peer.peer_id == controller.leader_id for peer in controller.peers.values()
        )
        out.add(NodeMetrics.RAFT_STATE, 1, "observer")
        out.add(NodeMetrics.RAFT_LEADER, controller.leader_id if is_reached else -1)
        out.add(NodeMetrics.RAFT_FETCH_RATE, self._fetch_rate.per_second(offset, time.monotonic()))
