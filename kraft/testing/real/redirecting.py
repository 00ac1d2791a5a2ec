"""Points an application's lazy client at a test's cluster."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import cast

from kraft.sdk.client import AsyncClient
from kraft.sdk.errors import UsageError
from kraft.sdk.settings import ClientSettings, parse_settings
from kraft.sdk.settings.keywords import SecuritySettings
from kraft.sync.client import SyncClient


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

    kept = {
        name: value
        for name, value in runtime.settings.items()
        if name not in SecuritySettings.__annotations__
    }
    try:
        move(cast(ClientSettings, kept) | parse_settings(of_cluster, {}))
        yield
    finally:
        move(runtime.settings)
