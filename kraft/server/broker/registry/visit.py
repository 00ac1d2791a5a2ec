"""One command's use of the shard, from its first read to the proof that its reply may leave."""

from collections.abc import Sequence

from coordinator.decision import LogRecord, ShardDecision, size_of
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.invariants import check_deletions
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import Version
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.shell_words import shell_safe
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.coordination.runtime import CoordinatorRuntime
from kraft.server.broker.registry.roll_call import confirm_leadership, confirm_unused
from metadata.configs.registry_keys import REGISTRY_ID_ONLY
from metadata.image import SCHEMAS


class FirstWriteError(Exception):
    """A command has something to write, and the registry has no topic yet."""


class Visit:
    """`shard` includes uncommitted records, so nothing that was read may leave before `settle` returns.

    The constructor, `write` and `settle` raise KafkaError if this broker is not the coordinator, or no
    longer. While the registry has no topic, `runtime` is None, and each broker answers from an empty shard.
    """

    def __init__(self, base: BrokerBase, runtime: CoordinatorRuntime[RegistryShard] | None) -> None:
        shard = RegistryShard() if runtime is None else runtime.shard(0)
        if shard is None:
            raise KafkaError(
                ErrorCode.NOT_COORDINATOR, "the coordinator is moving, or is loading the schemas"
            )
        self.shard = shard
        self.turns = base.turns
        self.returns_id_only = bool(base.configuration.value(REGISTRY_ID_ONLY))
        self.has_written = False
        self._base = base
        self._runtime = runtime
        self._only_version_read: Version | None = None

    def write(self, records: Sequence[LogRecord]) -> None:
        """Apply records that were decided in this pass, all or none. Raises RegistryError beyond a limit."""
        if not records:
            return
        self.shard.check_room(records, self._base.configuration.number("schema.registry.max.bytes"))
        if (runtime := self._runtime) is None:
            raise FirstWriteError
        self._check_same(runtime.shard(0))
        check_deletions(self.shard, records)
        if size_of(records) > runtime.room(0):
            raise RegistryError(Code.TOO_LARGE, f"One change can store at most {runtime.room(0)} bytes.")
        written = runtime.submit(0, lambda *_: ShardDecision(tuple(records), None))
        if written.done() and written.exception():
            raise KafkaError(
                ErrorCode.COORDINATOR_NOT_AVAILABLE, f"{SCHEMAS} lacks in-sync replicas or space"
            )
        self.has_written = True

    def check_unmirrored(self) -> None:
        """Raise RegistryError while a mirror's source gives out the ids and versions."""
        for mirror in self._base.metadata.image.mirrors.values():
            if mirror.holds_registry:
                raise RegistryError(
                    Code.NOT_PERMITTED,
                    shell_safe(
                        t"The registry follows the mirror '{mirror.name}'. "
                        t"Register the schema at the source, or run `kraft mirrors promote {mirror.name}`."
                    ),
                )

    def rests_on(self, version: Version) -> None:
        """Note that the reply depends only on the schema of this version's id.

        An id never changes its schema, so a newer coordinator could give no other schema. Once the version
        is committed, such a reply needs no roll call, and consumers go on while other replicas are down.
        """
        self._only_version_read = version

    async def settle(self) -> None:
        """Return when all that was read and written is committed, and was current during the visit."""
        if (runtime := self._runtime) is None:
            await confirm_unused(self._base)
            return
        self._check_same(runtime.shard(0))
        replica = self._base.replicas.get(SCHEMAS, 0)
        version = self._only_version_read
        shows_committed_id = version and replica and version.offset < replica.high_watermark
        if shows_committed_id:
            runtime.check_contact(0)
            return
        if not self.has_written:  # otherwise the commit is the proof
            await confirm_leadership(self._base)
        await runtime.observe(0, lambda shard, *_: self._check_same(shard))

    def _check_same(self, shard: RegistryShard | None) -> None:
        if shard is not self.shard:
            raise KafkaError(ErrorCode.NOT_COORDINATOR, "the coordinator has moved")
