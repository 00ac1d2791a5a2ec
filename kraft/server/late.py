"""Builds a rarely used part of a node at its first use, so that other nodes do not import its code."""

import asyncio
import importlib
from collections.abc import Callable


class Late[Part]:
    """A thread imports `module`. Then `build` runs once on the event loop, and imports from that module."""

    def __init__(self, module: str, build: Callable[[], Part]) -> None:
        self._module = module
        self._build = build
        self._loading = asyncio.Lock()
        self.built: Part | None = None

    async def get(self) -> Part:
        """The part, which the first call builds."""
        async with self._loading:
            if self.built is None:
                await asyncio.to_thread(importlib.import_module, self._module)
                self.built = self._build()
            return self.built
