"""Opens the store of a URL."""

from collections.abc import Mapping
from functools import partial

from kraft.server.object_store.directory import DirectoryStore
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.threads import in_own_thread
from kraft.system.extras import how_to_get
from kraft.system.files import path_in_url
from logstore.remote.extents import BucketError
from metadata.configs.store_urls import StoreUrl


def parse_url(url: str) -> StoreUrl:
    """Raises BucketError."""
    try:
        return StoreUrl.parse(url)
    except ValueError as error:
        raise BucketError(str(error)) from None


async def open_store(url: str, settings: Mapping[str, str]) -> ObjectStore:
    """See `OpenStore`. The store's `url` has the normal form. Raises BucketError."""
    parsed = parse_url(url)
    if parsed.directory is not None:
        return DirectoryStore(str(parsed), path_in_url(parsed.directory))
    return await in_own_thread(partial(_open_cloud, parsed, settings))


def _open_cloud(url: StoreUrl, settings: Mapping[str, str]) -> ObjectStore:
    try:
        from kraft.server.object_store.cloud import CloudStore
    except ImportError:
        raise BucketError(f"{url} needs the extra `bucket`: {how_to_get('bucket')}") from None
    return CloudStore(url, settings)
