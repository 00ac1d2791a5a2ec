"""Joins the broker's three roles for share groups as one part."""

from kraft.server.broker.part import Part
from kraft.server.broker.shares.context import ShareContext
from kraft.server.broker.shares.groups.service import CLAIMERS, FORGET, RESTORE, ShareGroupService
from kraft.server.broker.shares.groups.task_counts import TASKS, TaskCounter
from kraft.server.broker.shares.leader.context import LeaderContext
from kraft.server.broker.shares.leader.dead_letter_appends import WRITE_DEAD_LETTERS, receive_dead_letters
from kraft.server.broker.shares.leader.manager import SharePartitionManager
from kraft.server.broker.shares.leader.retention import TaskRetention
from kraft.server.broker.shares.state.coordinator import APPLY, ShareCoordinator
from kraft.server.broker.shares.state.persister import StatePersister
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from metadata.delta import MetadataDelta


class Shares(Part):
    """The broker's part for share groups. Handlers use `manager`, `groups` and `task_counter`."""

    def __init__(self, context: ShareContext) -> None:
        self._context = context
        tasks = OwnedTasks(context.on_failure)
        self._tasks = tasks
        self._coordinator = ShareCoordinator(context, tasks)
        self.runtime = self._coordinator.runtime
        persister = StatePersister(context, self._coordinator, tasks)
        self.groups: ShareGroupService = ShareGroupService(context, persister, tasks, self._revalidate)
        self.manager = SharePartitionManager(
            LeaderContext(context, persister, tasks, self.groups.report_missing, self.groups.find_claimers)
        )
        self.retention = TaskRetention(context, persister, self.manager)
        self.task_counter = TaskCounter(context, persister, self.manager, self.retention)

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(APPLY, lambda _link, commands: self._coordinator.apply_all(commands))
        handlers.handle(RESTORE, lambda _link, name: self.groups.restore(name))
        handlers.handle(CLAIMERS, lambda _link, names: self.groups.claimers(*names))
        handlers.handle(FORGET, lambda _link, names: self._revalidate(names))
        handlers.handle(TASKS, lambda _link, questions: self.task_counter.answer(questions))
        handlers.handle(WRITE_DEAD_LETTERS, lambda _link, value: receive_dead_letters(self._context, value))

    def _revalidate(self, names: list[bytes]) -> CallResult:
        self.manager.revalidate(names)
        return CallResult(None)

    async def run(self) -> None:
        """See `Part`."""
        try:
            await self._coordinator.runtime.run()
        finally:
            await self._tasks.close()

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """See `Part`."""
        self._coordinator.metadata_changed(delta)
        self.manager.metadata_changed(delta)

    def roles_changed(self) -> None:
        """See `Part`. A share partition watches its replica's role by itself."""
        self._coordinator.runtime.reconcile()

    async def close(self) -> None:
        """See `Part`. Must precede the end of the connections, which would count as lost members."""
        self.manager.close()
        self._coordinator.runtime.close()
        await self._tasks.close()
