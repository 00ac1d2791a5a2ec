"""Points an application's lazy client at a test's cluster, in this process and in its children."""

import atexit
import json
import os
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache

from kraft.sdk.client import AsyncClient
from kraft.sdk.errors import UsageError
from kraft.sdk.redirections import with_cluster
from kraft.sdk.settings import ClientSettings
from kraft.sync.client import SyncClient
from kraft.testing.redirection_file import own_path

_OPEN_BLOCKS: dict[object, tuple[str, Mapping[str, object]]] = {}
"""The replaced address and its replacement for each open block, outermost first."""


@contextmanager
def redirected(client: AsyncClient | SyncClient, of_cluster: Mapping[str, object]) -> Iterator[None]:
    """Replace the client's address and security settings for the time of the block; raises UsageError."""
    runtime = (client._client if isinstance(client, SyncClient) else client).runtime
    if not runtime.is_lazy:
        raise UsageError("Only a lazy client can be redirected. Pass lazy=True to connect().")
    if isinstance(client, AsyncClient) and runtime.is_open:
        raise UsageError("The client is in use with another cluster. Close the client first.")

    def move(settings: ClientSettings) -> None:
        try:
            if isinstance(client, SyncClient):
                client.close()
        finally:
            runtime.redirect(settings)

    with _told_to_children(runtime.own_settings["bootstrap_servers"], of_cluster):
        try:
            move(with_cluster(runtime.settings, of_cluster))
            yield
        finally:
            move(runtime.settings)


@contextmanager
def _told_to_children(address: str, of_cluster: Mapping[str, object]) -> Iterator[None]:
    block = object()
    _OPEN_BLOCKS[block] = address, of_cluster
    try:
        _write_file()
        yield
    finally:
        del _OPEN_BLOCKS[block]
        _write_file()


def _write_file() -> None:
    """The file has passwords, so only its owner may read it. It stays until the exit, to keep its name."""
    path = own_path()
    _remove_at_exit(path, os.getpid())
    descriptor, draft = tempfile.mkstemp(dir=os.path.dirname(path))
    with open(descriptor, "w", encoding="utf-8") as file:
        json.dump(dict(_OPEN_BLOCKS.values()), file, default=os.fspath)
    os.replace(draft, path)


@cache
def _remove_at_exit(path: str, owner_pid: int) -> None:
    def remove() -> None:
        if os.getpid() == owner_pid:  # a forked child inherits this function
            with suppress(FileNotFoundError):
                os.remove(path)

    atexit.register(remove)
