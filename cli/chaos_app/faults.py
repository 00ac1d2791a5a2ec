"""The faults. Each is something that a real cluster or machine does, at the worst moment for the program.

A fault is a short script. It sets a trap for a request of the program, and acts when the trap has caught one.
Meanwhile the input keeps arriving.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from enum import Enum
from typing import Final, NamedTuple

from cli.chaos_app.feed import Feed
from cli.chaos_app.habits import Habits
from cli.chaos_app.instances import Instance, Instances
from cli.chaos_app.processes import POLL_SECONDS
from cli.chaos_app.proxy.server import Proxy
from cli.chaos_app.proxy.trap import Aim, Trap
from cli.chaos_app.traffic import ALL_REPLICAS, Commit, Write
from kafkawire.errors import ErrorCode

_REFUSAL_SECONDS: Final = 0.3
_RETRY_SECONDS: Final = 2.5
_RETRY_EVERY: Final = 4
_LATE_ANSWER_SECONDS: Final = 0.05
"""The delay of a refusal, during which the producer sends its next requests."""
_SLOW_WRITE_SECONDS: Final = 1.0
_ZOMBIE_SECONDS: Final = 1.0


class Saboteur:
    """The means of a fault in one run. The fault has *fired* once it has done what its name says."""

    def __init__(
        self, proxy: Proxy, instances: Instances, feed: Feed, habits: Habits, result_topics: frozenset[str]
    ) -> None:
        self.instances = instances
        self.feed = feed
        self.habits = habits
        self.traffic = proxy.traffic
        self.has_fired = False
        self.obstacle: str | None = None
        """Why the fault could not be completed."""
        self._proxy = proxy
        self._result_topics = result_topics

    @contextlib.contextmanager
    def trap(self, aim: Aim) -> Iterator[Trap]:
        """Hold the requests that fit the aim, until the block ends."""
        self._proxy.trap = Trap(aim, self.fire)
        with contextlib.closing(self._proxy.trap) as trap:
            yield trap

    def fire(self) -> None:
        """Note that the fault begins."""
        self.has_fired = True
        self.traffic.timeline.mark_fault()

    def kill(self) -> None:
        """Kill the program."""
        self.instances.kill(self.instances.newest)

    async def until(self, condition: Callable[[], object], seconds: float | None = None) -> None:
        """Wait until the condition holds, or the time is over."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not condition():  # noqa: ASYNC110
                    await asyncio.sleep(POLL_SECONDS)

    async def until_first_records(self) -> None:
        """Wait until the program has received records."""
        await self.until(lambda: any(self.instances.positions().values()))
        self.fire()

    async def add_instance(self) -> Instance:
        """Start a second instance, and wait until it reads. One that fails to start is an obstacle."""
        instance = await self.instances.start()
        traffic = instance.traffic
        await self.until(lambda: traffic.positions or not instance.is_working, self.habits.join_seconds)
        if not traffic.positions and not traffic.member_ids:
            self.obstacle = "a second instance does not start beside the first"
        return instance

    # -- aims -------------------------------------------------------------------------------------

    def is_result(self, request: Write | Commit) -> bool:
        """A write to an output topic. Without output topics, any write."""
        if not isinstance(request, Write):
            return False
        return not self._result_topics or not request.topics.isdisjoint(self._result_topics)

    def is_later_result(self, request: Write | Commit) -> bool:
        """A result that a good client can send again without changing the order."""
        return isinstance(request, Write) and self.is_result(request) and not request.opens_sequence


def _is_commit(request: Write | Commit) -> bool:
    return isinstance(request, Commit)


def _is_write(request: Write | Commit) -> bool:
    return isinstance(request, Write)


def _is_anything(_: Write | Commit) -> bool:
    return True


async def _kill_after_commit(saboteur: Saboteur) -> None:
    with saboteur.trap(_is_commit) as trap:
        commit = await trap.catch()
        await commit.store()
        commit.describe("stored")
        saboteur.kill()


async def _kill_before_commit(saboteur: Saboteur) -> None:
    with saboteur.trap(_is_commit) as trap:
        commit = await trap.catch()
        commit.describe("never arrives")
        saboteur.kill()


async def _refuse_write(saboteur: Saboteur) -> None:
    with saboteur.trap(saboteur.is_result) as trap:
        async for write in trap.catch_for(_REFUSAL_SECONDS):
            write.describe("refused: TOPIC_AUTHORIZATION_FAILED")
            write.answer(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


async def _lose_leader(saboteur: Saboteur) -> None:
    with saboteur.trap(saboteur.is_later_result) as trap:
        write = await trap.catch()
        assert isinstance(write.meaning, Write)
        if write.meaning.acks == ALL_REPLICAS:
            write.describe("refused: NOT_LEADER_OR_FOLLOWER")
            write.answer(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        else:
            write.describe("accepted, and lost with the leader")
            write.answer(ErrorCode.NONE)


async def _retry_write(saboteur: Saboteur) -> None:
    with saboteur.trap(saboteur.is_later_result) as trap:
        count = 0
        async for write in trap.catch_for(_RETRY_SECONDS):
            if count % _RETRY_EVERY == 0:
                await asyncio.sleep(_LATE_ANSWER_SECONDS)
                write.describe("refused: NOT_LEADER_OR_FOLLOWER")
                write.answer(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            else:
                write.release()
            count += 1


async def _lose_response(saboteur: Saboteur) -> None:
    with saboteur.trap(saboteur.is_result) as trap:
        write = await trap.catch()
        await write.store()
        write.describe("stored, and the connection breaks")
        write.cut()


async def _strand(saboteur: Saboteur) -> None:
    with saboteur.trap(_is_write) as trap:
        await trap.catch()
        sent = dict(saboteur.feed.ends)  # a commit of all these has passed the input of the held write
        await saboteur.until(lambda: saboteur.traffic.has_committed(sent), saboteur.habits.commit_seconds)
        trap.describe_all("never arrives")
        saboteur.kill()


async def _kill_at_start(saboteur: Saboteur) -> None:
    if not saboteur.habits.writes and not saboteur.habits.commits:
        await saboteur.until_first_records()
        saboteur.kill()
        return
    with saboteur.trap(_is_anything) as trap:
        first = await trap.catch()
        first.describe("never arrives")
        saboteur.kill()


async def _term(saboteur: Saboteur) -> None:
    with saboteur.trap(_is_write) as trap:
        if saboteur.habits.writes:
            write = await trap.catch()
            write.describe("is slow")
        else:
            await saboteur.until_first_records()
        end_of_delay = asyncio.get_running_loop().call_later(_SLOW_WRITE_SECONDS, trap.close)
        await saboteur.instances.terminate(saboteur.instances.newest)
        end_of_delay.cancel()


async def _zombie(saboteur: Saboteur) -> None:
    instances = saboteur.instances
    with saboteur.trap(_is_write if saboteur.habits.writes else _is_commit) as trap:
        last = await trap.catch()
        last.describe("arrives after the pause")
        trap.stop_catching()
        zombie = instances.newest
        await instances.pause(zombie)
        successor = await saboteur.add_instance()
        await saboteur.until(lambda: successor.traffic.has_committed, _ZOMBIE_SECONDS)
        instances.resume(zombie)
    await asyncio.sleep(_ZOMBIE_SECONDS)


async def _rebalance(saboteur: Saboteur) -> None:
    await saboteur.until_first_records()
    first = saboteur.instances.newest
    await saboteur.add_instance()
    await saboteur.instances.terminate(first)


class Need(Enum):
    """What a program must do for a fault to concern it. The value says that the program does not."""

    WRITES = "the program writes to no topic"
    COMMITS = "the program commits no offsets"
    GROUP = "the program is in no consumer group"

    def is_met_by(self, habits: Habits) -> bool:
        """Whether the program does it."""
        match self:
            case Need.WRITES:
                return habits.writes
            case Need.COMMITS:
                return habits.commits
            case Need.GROUP:
                return habits.joins_group


class Fault(NamedTuple):
    """`story` tells the user what happens. Without `keeps_order`, even a good program may reorder."""

    name: str
    inject: Callable[[Saboteur], Awaitable[None]]
    needs: tuple[Need, ...]
    story: str
    kills: bool = False
    keeps_order: bool = True


_FAULTS: Final = (
    Fault(
        "kill-after-commit",
        _kill_after_commit,
        needs=(Need.COMMITS,),
        story="The program is killed just after a commit, as by a crash or a lack of memory.",
        kills=True,
    ),
    Fault(
        "kill-before-commit",
        _kill_before_commit,
        needs=(Need.COMMITS,),
        story="The program is killed just before a commit, as by a crash or a lack of memory.",
        kills=True,
    ),
    Fault(
        "refuse-write",
        _refuse_write,
        needs=(Need.WRITES,),
        story="The brokers refuse writes for a moment, as while an ACL is replaced.",
        keeps_order=False,
    ),
    Fault(
        "lose-leader",
        _lose_leader,
        needs=(Need.WRITES,),
        story="A partition's leader fails before its followers have copied a write.",
    ),
    Fault(
        "strand",
        _strand,
        needs=(Need.WRITES, Need.COMMITS),
        story="The program's writes hang, as at a slow broker, and then the program is killed.",
        kills=True,
    ),
    Fault(
        "retry-write",
        _retry_write,
        needs=(Need.WRITES,),
        story="Some writes fail and must be sent again, as while the brokers restart.",
    ),
    Fault(
        "lose-response",
        _lose_response,
        needs=(Need.WRITES,),
        story="A write is stored, but the connection breaks before the response arrives.",
    ),
    Fault(
        "kill-at-start",
        _kill_at_start,
        needs=(),
        story="The program is killed before its first commit, as in a failed first deployment.",
        kills=True,
    ),
    Fault(
        "term",
        _term,
        needs=(),
        story="The program gets SIGTERM in the middle of its work, as in a deployment.",
    ),
    Fault(
        "zombie",
        _zombie,
        needs=(Need.GROUP, Need.COMMITS),
        story="The program freezes, as on a stalled machine, and goes on after a successor has taken over.",
    ),
    Fault(
        "rebalance",
        _rebalance,
        needs=(Need.GROUP,),
        story="A second instance joins the group, and the first one stops, as in a rolling deployment.",
    ),
)
FAULTS: Final = {fault.name: fault for fault in _FAULTS}
"""All faults in the order of a trial: those that expose the most common mistakes come first."""
