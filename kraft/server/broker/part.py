"""What a part of the broker implements.

A part subclasses `Part`, and overrides the methods that it needs. A part gets its collaborators and callbacks
as arguments of its constructor; `BrokerBase` has the usual collaborators. Two places name a new part:

1. `BrokerServer._list_parts`, the one list of all parts.
2. `BrokerContext`, if handlers of clients' requests use the part. `_context` in `broker.py` fills the field.

The broker calls each method in the order of the list, but `close` backwards. So a part that stands later
sees an image after the earlier parts, and closes while they are still open. A new part usually stands last.
Clients are still connected when a part after `ClientService` closes, so that part must then refuse requests.
"""

from collections.abc import Awaitable, Callable
from enum import Enum, auto

from kraft.server.transport.server.handlers import Handlers
from metadata.delta import MetadataDelta
from metadata.image import MetadataImage
from replication.partition import LocalReplica


class Stage(Enum):
    """How far the broker's start has come."""

    STARTED = auto()
    """The controller does not know this incarnation yet, and no metadata are published."""
    REGISTERED = auto()
    """The broker has an epoch, and catches up with the metadata."""
    UNFENCED = auto()
    """The broker has opened its logs, and may lead."""
    SERVING = auto()
    """Clients may connect."""


class Part:
    """A part of the broker. Each method does nothing unless the part overrides the method."""

    runs_from: Stage = Stage.REGISTERED
    """The stage at which the broker starts `run`."""

    def register(self, handlers: Handlers) -> None:
        """Register the handlers for other brokers.

        Only registered brokers reach the handler of a call. Other kinds of handler check their senders.
        """

    async def run(self) -> None:
        """Work in a task of the part's own, until done or cancelled. An exception stops the node."""

    def tick(self, now: float) -> None:
        """Check deadlines, ten times a second from the start on. `now` is monotonic seconds."""

    def metadata_received(self, image: MetadataImage) -> None:
        """Prepare for an image of this incarnation. `ReplicaChanges` begins to apply the image here."""

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Follow an image that was just published. The local replicas have their new roles already."""

    def replica_added(self, replica: LocalReplica) -> None:
        """Prepare a new local replica, which has no role yet."""

    def roles_changed(self) -> None:
        """Follow local replicas that began or ceased to lead. The image may not be published yet."""

    async def close(self) -> None:
        """Finish at a clean stop, after `run` was cancelled. After a failure the broker closes no part."""


class Job(Part):
    """A part that only runs `work`."""

    def __init__(self, runs_from: Stage, work: Callable[[], Awaitable[None]]) -> None:
        self.runs_from = runs_from
        self._work = work

    async def run(self) -> None:
        """See `Part`."""
        await self._work()
