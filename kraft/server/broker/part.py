"""What a part of the broker implements.

A part subclasses `Part`, and overrides the methods that it needs. A part gets its collaborators and callbacks
as arguments of its constructor. A part stands in one list, `BrokerServer.parts`.

A part stands in that list after the parts on which it relies. The broker calls each method in the order of
the list, so a part finds those parts up to date. Only `close` goes backwards, so that they are still open.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import ClassVar

from kraft.server.transport.server.handlers import Handlers
from metadata.delta import MetadataDelta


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

    runs_from: ClassVar[Stage] = Stage.REGISTERED
    """The stage at which the broker starts `run`."""

    def register(self, handlers: Handlers) -> None:
        """Register the handlers of other brokers' calls. Only registered brokers reach those handlers."""

    async def run(self) -> None:
        """Work in a task of the part's own, until done or cancelled. An exception stops the node."""

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Follow an image that was just published. The local replicas have their new roles already."""

    def roles_changed(self) -> None:
        """Follow local replicas that began or ceased to lead. The image may not be published yet."""

    async def close(self) -> None:
        """Finish at a clean stop, after `run` was cancelled. After a failure the broker closes no part."""
