"""The newest metadata that this broker acts on, for handlers to read and to wait for."""

import asyncio
from collections.abc import Callable

from metadata.image import EMPTY_IMAGE, MetadataImage


class MetadataCache:
    """Holds the published image, which is replaced after the replicas have applied a newer image."""

    def __init__(self) -> None:
        self.image: MetadataImage = EMPTY_IMAGE
        self._changed = asyncio.Event()

    def publish(self, image: MetadataImage) -> None:
        """Publish `image` to clients."""
        self.image = image
        changed = self._changed
        self._changed = asyncio.Event()
        changed.set()

    async def changed(self) -> None:
        """Wait for the next image."""
        await self._changed.wait()

    async def wait_until(self, satisfied: Callable[[MetadataImage], bool], timeout: float) -> bool:
        """Wait for an image that meets the condition; return False after `timeout` seconds."""
        try:
            async with asyncio.timeout(timeout):
                while not satisfied(self.image):
                    await self._changed.wait()
        except TimeoutError:
            return False
        return True
