"""A cluster whose autopilot decides and acts at once, and whose replicas copy when the test says so."""

from collections import Counter
from uuid import UUID

from kafkawire.errors import ErrorCode
from kafkawire.private.autopilot import AutopilotStatus
from kafkawire.steps import run_to_end
from metadata.autopilot.census import Census
from metadata.autopilot.decide import Plan, decide
from metadata.autopilot.report import describe
from metadata.autopilot.settings import AutopilotSettings
from metadata.autopilot.situation import NodeStates, Situation
from metadata.autopilot.standstill import Standstill
from metadata.controller.commands.all_commands import (
    AlterPartition,
    AlterPartitionItem,
    ConfigEntry,
    CreateTopics,
    CreateTopicsReply,
    IsrMember,
    NewTopic,
)
from metadata.controller.commands.autopilot_commands import Move, SteerReply
from metadata.controller.decision import ControllerConfig, View
from metadata.disk_use import DiskUse
from metadata.image import MetadataImage, PartitionEntry
from metadata.roster import Roster
from tests.metadata.conftest import Cluster

GIB = 1024**3
MAX_ROUNDS = 300


class AutopilotCluster(Cluster):
    """`sizes` are by topic and partition. Brokers in `capacities` report their disks."""

    def __init__(self, *brokers: int, racks: dict[int, str] | None = None, **static: str) -> None:
        settings = {"autopilot_enable": "true", **static}
        self.config = ControllerConfig.from_settings(
            "cluster", {key.replace("_", "."): text for key, text in settings.items()}
        )
        super().__init__(self.config)
        self.sizes: dict[str, dict[int, int]] = {}
        self.capacities: dict[int, int] = {}
        self.directories = 1
        self.lost: set[int] = set()
        self.roster: Roster | None = None
        self.census = Census()
        self.standstill = Standstill()
        self.start(*brokers, racks=racks)

    def topic(self, name: str, partitions: int, replicas: int = -1, size: int = 0, **configs: str) -> None:
        entries = tuple(ConfigEntry(key.replace("_", "."), value) for key, value in configs.items())
        reply = self.ask(CreateTopics((NewTopic(name, partitions, replicas, configs=entries),)))
        assert isinstance(reply, CreateTopicsReply)
        assert reply.topics[0].error_code is ErrorCode.NONE, reply.topics[0].error_message
        self.sizes[name] = dict.fromkeys(range(partitions), size)

    def lose(self, *brokers: int) -> None:
        self.fence(*brokers)
        self.lost.update(brokers)

    def used(self) -> Counter[int]:
        used = Counter[int]()
        for topic, number, partition in self.image.topics.partitions():
            for broker_id in partition.replicas:
                used[broker_id] += self.sizes.get(topic.name, {}).get(number, 0)
        return used

    def held(self, name: str | None = None) -> Counter[int]:
        entries = (each for each in self.image.topics.partitions() if name in (None, each.topic.name))
        return Counter(broker_id for each in entries for broker_id in each.partition.replicas)

    def led(self, name: str | None = None) -> Counter[int]:
        return Counter(
            each.partition.leader
            for each in self.image.topics.partitions()
            if name in (None, each.topic.name)
        )

    def min_isr(self, name: str) -> int:
        return View(self.config, self.image).rules(name).min_isr

    def _disks(self, broker_id: int, total: int, used: int) -> tuple[DiskUse, ...]:
        return tuple(
            DiskUse(UUID(int=broker_id + 1000 * number), total, max(0, total - used), 0, used >= total)
            for number in range(self.directories)
        )

    def situation(self) -> Situation:
        image = self.image
        used = self.used() if self.capacities else Counter[int]()
        active = frozenset(each.broker_id for each in image.active_brokers())
        learners = frozenset(each.node_id for each in (self.roster.learners if self.roster else ()))
        lost = frozenset(self.lost)
        report = {name: dict(sizes) for name, sizes in self.sizes.items()}
        disks = {
            each: self._disks(each, total // self.directories, used[each] // self.directories)
            for each, total in self.capacities.items()
        }
        return Situation(
            View(self.config, image),
            AutopilotSettings.of(image, self.config.static),
            NodeStates(active, lost - active, frozenset(), lost, learners, is_calm=True),
            dict.fromkeys(active, report),
            disks,
            self.roster,
        )

    def plan(self) -> Plan:
        return run_to_end(decide(self.situation(), self.census, self.standstill))[0]

    def status(self) -> AutopilotStatus:
        return run_to_end(describe(self.situation(), {}, 1, {}, self.census))

    def steer(self, plan: Plan | None = None) -> SteerReply:
        """Take one round, and check that it has harmed no partition."""
        plan = plan or self.plan()
        before = self.image
        replies = [each for each in map(self.ask, plan.commands(1024)) if isinstance(each, SteerReply)]
        self._check_no_harm(before)
        return SteerReply(
            tuple(move for each in replies for move in each.moves),
            tuple(withdrawal for each in replies for withdrawal in each.withdrawals),
            tuple(name for each in replies for name in each.secured),
        )

    def copy(self, *only: int) -> None:
        """Let all replicas on active brokers catch up, or those on the brokers `only`."""
        before = self.image
        by_leader = dict[int, list[AlterPartitionItem]]()
        for topic, number, each in before.topics.partitions():
            isr = [
                one
                for one in each.replicas
                if one in each.isr or (before.is_active(one) and one in (only or (one,)))
            ]
            if each.has_leader and len(isr) > len(each.isr):
                members = tuple(IsrMember(one, -1) for one in isr)
                item = AlterPartitionItem(
                    topic.topic_id, number, each.leader_epoch, each.partition_epoch, members
                )
                by_leader.setdefault(each.leader, []).append(item)
        for leader, items in by_leader.items():
            self.ask(AlterPartition(leader, self.epochs[leader], tuple(items)))
        self._check_no_harm(before)

    def rest(self) -> list[Move]:
        """Take rounds until nothing changes. Returns all moves."""
        moves: list[Move] = []
        for _ in range(MAX_ROUNDS):
            before = self.image
            moves += self.steer().moves
            self.copy()
            if self.image is before:
                return moves
        raise AssertionError(f"no rest after {MAX_ROUNDS} rounds: {moves[-5:]}")

    def _check_no_harm(self, before: MetadataImage) -> None:
        old = View(self.config, before)
        new = View(self.config, self.image)
        for entry in before.topics.partitions():
            was = entry.partition
            now = self.partition(entry.topic.name, entry.number)
            assert len(now.isr) >= min(len(was.isr), len(was.replicas) - len(was.removing))
            assert len(now.replicas) - len(now.removing) >= len(was.replicas) - len(was.adding)
            assert now.has_leader or now == was
            if _takes_writes(old, entry) and not _takes_writes(new, entry._replace(partition=now)):
                # Only the user's own value may stop writes, and only for lack of an established replica.
                assert entry.topic.topic_id in {each.topic_id for each in before.autopilot.lowered}
                assert len(now.isr) < len(now.replicas) - len(now.adding)


def _takes_writes(view: View, entry: PartitionEntry) -> bool:
    partition = entry.partition
    return len(partition.isr) >= min(view.rules(entry.topic.name).min_isr, len(partition.replicas))
