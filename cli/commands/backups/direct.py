"""Reads a bucket without a cluster, with the settings that a node would have."""

import os
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from kraft.admin.operations.backups.points import PointReader
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, suggestion
from kraft.admin.operations.safe_text import key_only
from kraft.server.config.providers import resolve_references
from kraft.server.config.reader import SettingsReader
from kraft.server.config.setting import ConfigError, SettingSource
from kraft.server.config.sources import collect_settings
from kraft.server.object_store.inspection import Inspection
from kraft.server.object_store.opening import open_store
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import BUCKET, SECRETS_KEY, STORE_KEYS, STORE_PREFIX, STORE_URL
from metadata.configs.store_urls import StoreUrl


@asynccontextmanager
async def direct_reader(
    url: str | None, config: str | None, assignments: Sequence[str]
) -> AsyncIterator[PointReader]:
    """A reader of `url`, or else of the configured URL. Every failure becomes an OperationError."""
    try:
        settings = _store_settings(config, assignments)
        if url is None and STORE_URL not in settings:
            raise invalid(
                "no bucket URL was given", "Name its URL, or leave out --config and --set to ask a cluster."
            )
        url = str(StoreUrl.parse(settings[STORE_URL] if url is None else url))
    except (ConfigError, ValueError) as error:
        raise invalid(str(error).partition("\n")[0]) from None
    stores: dict[str, ObjectStore] = {}

    async def open_once(wanted: str) -> ObjectStore:
        if wanted not in stores:
            stores[wanted] = await open_store(wanted, settings)
        return stores[wanted]

    try:
        yield Inspection(url, open_once, settings.get(SECRETS_KEY))
    except BucketError as error:
        raise OperationError(FailureKind.REFUSED, str(error)) from None


def _store_settings(config: str | None, assignments: Sequence[str]) -> dict[str, str]:
    """The other keys of a node may refer to files that were lost with the node."""
    given = collect_settings(config, os.environ, assignments)
    kept = {name: given[name] for name in given if name in STORE_KEYS or name.startswith("config.providers")}
    for name, setting in given.items():
        if name not in kept and (name.startswith(STORE_PREFIX) or setting.source is SettingSource.FLAG):
            raise invalid(f"{key_only(name)} is not an object storage setting", suggestion(name, STORE_KEYS))
    reader = SettingsReader(kept)
    resolve_references(reader, os.environ)
    values = {key.name: reader.take_key(key) for key in BUCKET}
    reader.finish()
    return {name: str(value) for name, value in values.items() if value}
