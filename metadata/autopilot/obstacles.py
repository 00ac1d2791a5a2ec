"""The reasons why the autopilot leaves something undone, each with its sentence."""

from enum import Enum
from typing import NamedTuple

from kafkawire.shell_words import shell_safe


class ObstacleKind(Enum):
    """The value is the sentence for operators."""

    NO_LEADER = (
        "Broker {broker} keeps {partitions} without a leader, since it may have the last good replica. "
        "Start the brokers of {example}, or discard the records that only they have: "
        "`kraft elect --unclean --execute`."
    )
    NO_REPLICA_UP = (
        "Broker {broker} keeps {partitions} with no replica on a running broker. Start the brokers of "
        "{example}, or discard all records: `{reassign}`, and then "
        "`kraft elect --unclean --execute`."
    )
    NO_TARGET = (
        "Broker {broker} keeps {partitions}: no other broker that is up has room for another replica. "
        "Add a broker."
    )
    PLACED = "Broker {broker} keeps {partitions}, which were assigned manually. Move them with `{drain}`."
    MOVED_BY_USER = "Broker {broker} keeps {partitions} until a user's reassignment ends."
    MIN_ISR = (
        "A move of {partitions} would stop writes, since min.insync.replicas exceeds the replicas. "
        "Move them with `kraft reassign`, or lower min.insync.replicas."
    )
    TOO_FEW_BROKERS = (
        "Growth to three replicas waits for three brokers that are up and have room: {partitions}."
    )
    TOO_FEW_MACHINES = (
        "Growth to three replicas waits for three machines that are up and have room: {partitions}."
    )
    TOO_FEW_FOR_RESTORED = (
        "Growth to the replicas of the backup waits for another machine with room: {partitions}."
    )
    CROWDED = (
        "The disks of broker {broker} are nearly full, and no replica can move away. Add a broker or a disk."
    )
    FIXED_QUORUM = (
        "Controller {broker} remains a voter, since the quorum is static. "
        "`kraft features upgrade` makes it dynamic."
    )
    NO_SUCCESSOR = "Controller {broker} remains a voter until another node is ready to replace it."
    NO_MAJORITY = "Controller {broker} remains a voter, since too few of the other voters are up."


class Obstacle(NamedTuple):
    """An obstacle for `times` partitions, of which `example` is the first."""

    kind: ObstacleKind
    node_id: int
    times: int = 1
    example: str = ""

    @property
    def sentence(self) -> str:
        noun = "partitions" if self.times > 2 else "partition"
        more = f" and {self.times - 1:,} more {noun}" if self.times > 1 else ""
        return self.kind.value.format(
            broker=self.node_id,
            partitions=self.example + more,
            example=self.example,
            reassign=shell_safe(t"kraft reassign plan --drain {self.node_id} --execute"),
            drain=shell_safe(t"kraft brokers drain {self.node_id} --placed"),
        )
