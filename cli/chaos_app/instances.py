"""Keeps the program running during a run, as systemd or Kubernetes would."""

import asyncio
from pathlib import Path
from typing import Final

from cli.chaos_app.errors import UnfitProgramError
from cli.chaos_app.feed import Feed
from cli.chaos_app.processes import POLL_SECONDS, ProcessGroup, last_lines
from cli.chaos_app.proxy.server import Entrance, Proxy
from cli.chaos_app.stage import Stage
from cli.chaos_app.traffic import InstanceTraffic, Moment, PartitionName
from kraft.system.children import describe_exit

MAX_RESTARTS: Final = 6
"""Restarts in one run after the program has ended by itself."""
GRACE_SECONDS: Final = 10.0
"""The time between SIGTERM and SIGKILL."""
_ABSENCE_SECONDS: Final = 3.0
"""The time after which an instance that has closed its consumer is restarted, as by a failed health check."""


class Instance:
    """One start of the program."""

    def __init__(
        self, traffic: InstanceTraffic, entrance: Entrance, processes: ProcessGroup, input_at_start: int
    ) -> None:
        self.traffic = traffic
        self.entrance = entrance
        self.processes = processes
        self.is_paused = False
        self.is_stopping = False
        """Whether the instance was told to end, so that its end is no crash."""
        self.last_presence = 0.0
        self.input_at_start = input_at_start
        """The number of input records that had been sent when the instance started."""

    @property
    def is_working(self) -> bool:
        """Whether the instance runs, and is meant to go on."""
        return self.processes.status is None and not self.is_paused and not self.is_stopping

    @property
    def has_succeeded(self) -> bool:
        """Whether the instance has read, and has then exited by itself with status 0."""
        return self.processes.status == 0 and not self.is_stopping and bool(self.traffic.positions)

    @property
    def is_absent(self) -> bool:
        """Whether the instance has read once, and has since left its group or closed all connections."""
        return bool(self.traffic.positions) and (self.traffic.has_left or not self.traffic.connections)

    def close(self) -> None:
        """End the processes and the connections at once."""
        self.processes.close()
        self.entrance.close()


class Instances:
    """The instances of one run, which all write to `log`. Only a fault lets two run side by side."""

    def __init__(self, stage: Stage, proxy: Proxy, feed: Feed, log: Path) -> None:
        self.restarts = 0
        """The number of times that the program has ended, or has stopped reading, by itself."""
        self._stage = stage
        self._proxy = proxy
        self._feed = feed
        self._log = log
        self._instances: list[Instance] = []
        self._newest: Instance | None = None
        self._starts = 0
        self._is_over = False

    @property
    def newest(self) -> Instance:
        """The instance that was started last. It may have ended."""
        assert self._newest is not None
        return self._newest

    @property
    def has_given_up(self) -> bool:
        """Whether the program has ended too often."""
        return self.restarts > MAX_RESTARTS

    @property
    def has_started(self) -> bool:
        """Whether the program has been started at all."""
        return self._starts > 0

    def positions(self) -> dict[PartitionName, int]:
        """How far the instances have read that work, or have finished their job."""
        positions: dict[PartitionName, int] = {}
        for instance in self._instances:
            if not instance.is_working and not self._has_finished_job(instance):
                continue
            for partition, offset in instance.traffic.positions.items():
                positions[partition] = max(offset, positions.get(partition, 0))
        return positions

    async def supervise(self) -> None:
        """Start the program, and start it again whenever no instance is left, until `stop` or `close`."""
        while not self._is_over:
            if not self._instances and not self.has_given_up:
                await self.start()
            for instance in list(self._instances):
                await self._look_after(instance)
            await asyncio.sleep(POLL_SECONDS)

    async def start(self) -> Instance:
        """Start a further instance. Raises UnfitProgramError."""
        self._starts += 1
        traffic = InstanceTraffic(self._starts)
        entrance = await self._proxy.open_entrance(traffic)
        command = self._stage.options.command
        try:
            processes = ProcessGroup(command, self._stage.environment(entrance.bootstrap), self._log)
        except OSError as error:
            entrance.close()
            raise UnfitProgramError(f"cannot run {command[0]}: {error.strerror or error}") from None
        instance = Instance(traffic, entrance, processes, self._feed.ends.total())
        self._instances.append(instance)
        self._newest = instance
        self._note(instance, "starts")
        return instance

    def kill(self, instance: Instance) -> None:
        """Send SIGKILL, and drop the requests that no broker has got yet."""
        instance.is_stopping = True
        instance.processes.kill()
        instance.entrance.close()
        self._note(instance, "is killed")

    async def terminate(self, instance: Instance) -> None:
        """Send SIGTERM, and wait for the end. Kill the instance after GRACE_SECONDS."""
        instance.is_stopping = True
        instance.processes.ask_to_stop()
        self._note(instance, "gets SIGTERM")
        deadline = self._proxy.clock() + GRACE_SECONDS
        while not instance.processes.is_empty() and self._proxy.clock() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(POLL_SECONDS)
        instance.processes.kill()
        instance.entrance.close()

    async def pause(self, instance: Instance) -> None:
        """Freeze an instance, and let its sessions expire."""
        instance.is_paused = True
        instance.processes.pause()
        self._note(instance, "freezes")
        await self.expire_sessions()

    def resume(self, instance: Instance) -> None:
        """Let a frozen instance go on."""
        instance.is_paused = False
        instance.processes.resume()
        self._note(instance, "wakes up")

    async def expire_sessions(self) -> None:
        """Remove the members and abort the transactions of all instances that do not work.

        The brokers would do both after 45 to 60 s. A dead process cannot notice that they hurry.
        """
        await self._stage.expire_sessions(self._is_alive)

    async def stop(self) -> None:
        """End the supervision, and let all instances shut down."""
        self._is_over = True
        await asyncio.gather(*map(self.terminate, self._instances))

    def close(self) -> None:
        """End the supervision, and kill all instances."""
        self._is_over = True
        while self._instances:
            self._instances.pop().close()

    def _working(self) -> list[Instance]:
        return [instance for instance in self._instances if instance.is_working]

    def _has_finished_job(self, instance: Instance) -> bool:
        """Some programs exit at the end of their input. They start again when there is more."""
        return instance.has_succeeded and self._proxy.traffic.has_committed(self._feed.ends)

    def _is_alive(self, session: str) -> bool:
        """Whether a working instance has this member id or transactional id."""
        return any(
            session in instance.traffic.member_ids or session in instance.traffic.transactional_ids
            for instance in self._working()
        )

    async def _look_after(self, instance: Instance) -> None:
        now = self._proxy.clock()
        if not instance.is_working or not instance.is_absent:
            instance.last_presence = now
        elif now - instance.last_presence > _ABSENCE_SECONDS:
            self.restarts += 1
            self._note(instance, "has stopped reading")
            await self.terminate(instance)

        status = instance.processes.status
        is_shutting_down = instance.is_stopping and instance.entrance.is_open
        if status is None or is_shutting_down or self._has_finished_job(instance):
            return
        is_next_job = instance.has_succeeded and self._feed.ends.total() > instance.input_at_start
        if not instance.is_stopping and not is_next_job:
            self._see_crash(instance, status)
        if instance in self._instances:
            self._instances.remove(instance)
            instance.close()
            await self.expire_sessions()

    def _see_crash(self, instance: Instance, status: int) -> None:
        self.restarts += 1
        self._note(instance, "exits", describe_exit(status))
        if self._starts == 1 and not self._proxy.traffic.client_names and not self._proxy.unfitness:
            output = "".join(f": {line}" for line in last_lines(self._log, 1))
            raise UnfitProgramError(
                f"the program has ended ({describe_exit(status)}) before it connected{output.rstrip('.')}. "
                "Try it with `kraft dev -- COMMAND`."
            )

    def _note(self, instance: Instance, event: str, details: str = "") -> None:
        now = self._proxy.clock()
        self._proxy.traffic.timeline.add(Moment(now, instance.traffic.number, event, details))
        self._proxy.traffic.last_progress = now
