"""Parts whose code loads only when the cluster first needs them, so that other brokers save the memory."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Protocol

from msgspec.structs import replace

from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.part import Part, Stage
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from metadata.delta import MetadataDelta
from metadata.image import EMPTY_IMAGE, MetadataImage


class PartHost(Protocol):
    """The broker, as a `LazyPart` sees it."""

    @property
    def metadata(self) -> MetadataCache: ...

    def insert_parts(self, behind: Part, parts: Sequence[Part]) -> None:
        """Add parts to the broker's list."""

    async def reached(self, stage: Stage) -> None:
        """Return when the broker's start has reached `stage`."""


class PartGroup(Protocol):
    """Assembles some parts."""

    @property
    def parts(self) -> Sequence[Part]: ...


class LazyPart[Group: PartGroup](Part):
    """Keeps a place in the broker's list for the parts that `build` assembles.

    The parts are built at the first use of `service`, at the first image that `is_needed`, or when another
    broker makes one of the `calls` that they register. They get the current metadata as if from an empty
    image. Then they stand in the broker's list right behind this part, and are called like any other part.
    """

    def __init__(self, host: PartHost, build: Callable[[], Group], calls: Sequence[str]) -> None:
        self.loaded: Group | None = None
        self._host = host
        self._build = build
        self._calls = calls
        self._received = EMPTY_IMAGE
        self._is_loaded = asyncio.Event()

    def is_needed(self, image: MetadataImage) -> bool:
        """Whether a new image calls for the parts."""
        raise NotImplementedError

    @property
    def service(self) -> Group:
        """The group of parts, which the first use builds."""
        return self.loaded or self._load()

    def _load(self) -> Group:
        group = self._build()
        self.loaded = group
        self._host.insert_parts(self, group.parts)
        if self._received is not EMPTY_IMAGE:
            for part in group.parts:
                part.metadata_received(self._received)
        published = self._host.metadata.image
        if published is not EMPTY_IMAGE:
            delta = MetadataDelta(EMPTY_IMAGE, published)
            for part in group.parts:
                part.metadata_changed(delta)
        self._is_loaded.set()
        return group

    def metadata_received(self, image: MetadataImage) -> None:
        """See `Part`."""
        self._received = image
        if self.loaded is None and self.is_needed(image):
            self._load()

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        of_parts = replace(handlers, calls={})
        for method in self._calls:
            handlers.handle(method, partial(self._answer, of_parts, method))

    def _answer(
        self, of_parts: Handlers, method: str, link: Link, value: Any
    ) -> Awaitable[CallResult] | CallResult:
        if not of_parts.calls:
            for part in self.service.parts:
                part.register(of_parts)
        return of_parts.calls[method](link, value)

    async def when_loaded(self) -> Group:
        """Wait until something else has built the parts."""
        await self._is_loaded.wait()
        return self.service

    async def run(self) -> None:
        """Run the parts once they are built, each from its own stage on."""
        group = await self.when_loaded()
        async with asyncio.TaskGroup() as tasks:
            for part in group.parts:
                tasks.create_task(self._run_part(part))

    async def _run_part(self, part: Part) -> None:
        await self._host.reached(part.runs_from)
        await part.run()
