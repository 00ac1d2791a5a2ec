"""The broker's part for the schema registry, which loads the rest at its first use."""

from collections import Counter
from functools import partial
from typing import TYPE_CHECKING

from kraft.server.broker.coordination.checkpointing import checkpoint_policy
from kraft.server.broker.coordination.runtime import CoordinatorRuntime, RuntimeContext
from kraft.server.broker.groups.wiring import led_partitions
from kraft.server.broker.part import Part
from kraft.server.broker.registry.context import EXECUTE, RegistryContext
from kraft.server.broker.registry.roll_call import EPOCH, known_epoch
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from metadata.first_ids import first_schema_id
from metadata.image import SCHEMAS
from replication.replicas import Replicas

if TYPE_CHECKING:
    from coordinator.schemas.shard import RegistryShard
    from kraft.server.broker.registry.service import RegistryService


class Registry(Part):
    """Runs the shard while this broker leads `__kraft_schemas`. Callers use `service`."""

    def __init__(self, context: RegistryContext) -> None:
        base = context.base
        led = partial(led_partitions, base.replicas, SCHEMAS)
        self._context = context
        self.runtime = CoordinatorRuntime(
            SCHEMAS,
            partial(_make_shard, base.replicas, base.configuration.number("schema.registry.first.id")),
            RuntimeContext(
                base.clock,
                led,
                base.on_failure,
                is_isolated=context.is_isolated,
                checkpoints=checkpoint_policy(base.configuration, base.metadata),
            ),
        )
        self._service: RegistryService | None = None
        self.responses: Counter[int] = Counter()
        """The responses to this broker's own callers, by HTTP status."""

    @property
    def service(self) -> RegistryService:
        if self._service is None:
            from kraft.server.broker.registry.service import RegistryService

            self._service = RegistryService(self._context, self.runtime, self.responses)
        return self._service

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(EPOCH, lambda _link, _: CallResult(known_epoch(self._context.base)))
        handlers.handle(EXECUTE, lambda _link, command: self.service.execute_for_peer(command))

    async def run(self) -> None:
        """See `Part`."""
        await self.runtime.run()

    def roles_changed(self) -> None:
        """See `Part`."""
        self.runtime.reconcile()

    async def close(self) -> None:
        """See `Part`."""
        self.runtime.close()
        if self._service is not None:
            await self._service.close()


def _make_shard(replicas: Replicas, first_id: int, _index: int, _epoch: int) -> RegistryShard:
    from coordinator.schemas.shard import RegistryShard

    image = replicas.image
    return RegistryShard(image.fresh_ids, first_id or first_schema_id(image.metadata_id))
