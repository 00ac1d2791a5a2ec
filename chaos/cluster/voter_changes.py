"""An operator who makes the quorum dynamic, adds and removes voters, and replaces their disks."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from chaos.cluster.bit_flips import CONTROLLER_DOWN, BitFlips
from chaos.cluster.machines.nodes import Machine, NodeProcess
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.versions.admin import UpgradeType
from kraft.server.controller.quorum_member import QuorumMember
from kraft.server.quorum.storage.stored import STATE_FILE
from logstore.disk.files import LOG
from metadata.controller.commands.feature_commands import FeatureUpdate, UpdateFeatures
from metadata.levels import KRAFT_VERSION

KIND = "change-voters"
SPARE_CONTROLLERS = 2
"""Learners in a history with this kind of fault. The last one asks to become a voter by itself."""
TIMEOUT = 3.0
AFTER_HAND_OVER = 0.6
"""Seconds after which the operator asks the next active controller."""

_Order = Callable[[QuorumMember], Awaitable[object]]


class VoterChanges(BitFlips):
    """The operator gives one order at a time, and loses a disk only while the quorum can spare a voter."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._order: tuple[NodeProcess, asyncio.Future[None] | None] | None = None
        """The process that works on the last order, and the order's task once it has begun."""
        self._removed: set[int] = set()
        """The controllers that must stay out of the voters."""
        self._damaged: Machine | None = None
        """The voter that must get its vote back."""
        self._actions |= {KIND: self._change_voters}

    def quorum_problems(self) -> list[str]:
        """The reasons why the quorum of a healed cluster has not converged."""
        if KIND not in self._rates.every:
            return []
        leader = self._leader()
        if leader is None or self._is_busy():
            return ["no controller is active and idle"]
        voters = leader.driver.voters.ids
        found = [f"removed controller {voter} is a voter again" for voter in voters if voter in self._removed]
        if KRAFT_VERSION in self._image().features and not self._is_settled(leader):
            found.append(f"the voters {voters} are not settled")
        return found

    def _leader(self) -> QuorumMember | None:
        members = (machine.process.member for machine in self._controllers() if machine.process)
        active = [member for member in members if member and member.service.active]
        return max(active, key=lambda member: member.driver.term, default=None)

    def _member(self, node_id: int) -> QuorumMember | None:
        process = self._machines[node_id].process
        return None if process is None else process.member

    def _is_busy(self) -> bool:
        if self._order is None:
            return False
        process, task = self._order
        return process.machine.process is process and not (task and task.done())

    def _is_settled(self, leader: QuorumMember) -> bool:
        """Whether all voters run, know each other, and vote with their present directories."""
        voters = leader.driver.voters
        members = [self._member(node_id) for node_id in voters.ids]
        return (
            voters.is_dynamic
            and (self._damaged is None or self._damaged.node_id in voters.ids)
            and all(
                member and member.is_voter and member.driver.committed_voters == voters for member in members
            )
        )

    def _others_have_all_metadata(self, victim: Machine) -> bool:
        """See `Faults`, which counts on three static voters."""
        return KIND not in self._rates.every and super()._others_have_all_metadata(victim)

    def _change_voters(self) -> str | None:
        leader = self._leader()
        rng = self._rng
        if leader is None or self._is_busy():
            return None
        if not leader.driver.voters.is_dynamic:
            upgrade = UpdateFeatures((FeatureUpdate(KRAFT_VERSION, 1, UpgradeType.UPGRADE),))
            return self._give("upgrade", lambda member: member.service.execute(upgrade))
        is_settled = self._is_settled(leader)
        if self._damaged is not None and (not is_settled or self._damaged in self._kept_down):
            return None
        self._damaged = None
        voters = leader.driver.voters.ids
        others = [
            machine
            for machine in self._machines.values()
            if machine.is_controller and machine.node_id not in voters
        ]
        if is_settled and len(voters) >= 3 and not self._kept_down and rng.random() < 0.4:
            return self._lose_disk(self._machines[rng.choice(voters)])
        if others and (len(voters) == 1 or rng.random() < 0.5):
            return self._add(rng.choice(others))
        return self._remove(self._machines[rng.choice((leader.driver.node_id, *voters))])

    def _add(self, machine: Machine) -> str | None:
        node_id = machine.node_id

        async def add(member: QuorumMember) -> None:
            self._removed.discard(node_id)  # a repeated order may come after a later removal
            await member.voters.add(node_id, timeout=TIMEOUT)

        return self._give(f"add {node_id}", add)

    def _remove(self, machine: Machine) -> str | None:
        node_id = machine.node_id

        async def remove(member: QuorumMember) -> None:
            await member.voters.remove(node_id, remember=True, timeout=TIMEOUT)
            self._removed.add(node_id)

        return self._give(f"remove {node_id}", remove)

    def _give(self, name: str, order: _Order, *, may_repeat: bool = True) -> str | None:
        """Carry out an order in the process of the active controller."""
        leader = self._leader()
        process = None if leader is None else self._machines[leader.driver.node_id].process
        if leader is None or process is None or self._healed or self._damaged or self._is_busy():
            return None

        async def carry_out() -> None:
            try:
                await order(leader)
            except KafkaError as error:
                self._trace.note("order", name, error.code.name)
                if error.code is ErrorCode.NOT_CONTROLLER and may_repeat:
                    self._after(AFTER_HAND_OVER, partial(self._give, name, order, may_repeat=False))
            else:
                self._trace.note("order", name, "done")
                self.exercised[f"voters: {name.split(maxsplit=1)[0]}"] += 1

        def begin() -> None:
            self._order = process, process.spawn(carry_out())

        self._order = process, None
        process.loop.call_soon(begin)
        return name

    def _lose_disk(self, victim: Machine) -> str:
        """Stop a voter. Empty or damage its disk once the other voters have what it has acknowledged."""
        rng = self._rng
        self._damaged = victim

        def damage() -> None:
            if rng.random() < 0.5:
                victim.replace_disk()
                self.exercised["voters: empty disk"] += 1
            else:
                self._flip(victim, rng, lambda kind: kind in (LOG, STATE_FILE, ".checkpoint"))

        def damage_if_spare() -> None:
            leader = self._leader()
            if victim.process is None and not self._healed and leader and self._can_spare(leader, victim):
                damage()
            self._release(victim)

        self._keep_down(
            victim, cleanly=False, then=partial(self._after, 4 * CONTROLLER_DOWN, damage_if_spare)
        )
        return f"disk of {victim.node_id}"

    def _can_spare(self, leader: QuorumMember, victim: Machine) -> bool:
        others = [self._member(voter) for voter in leader.driver.voters.ids if voter != victim.node_id]
        last_index = leader.driver.log.last_index
        return all(member and member.driver.committed_index == last_index for member in others)
