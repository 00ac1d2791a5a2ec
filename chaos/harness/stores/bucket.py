"""The bucket of a run. Each restored cluster reads its predecessor's prefix, and writes to the next."""

import contextlib
import secrets
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path

from chaos.harness.options import StoreKind
from chaos.harness.stores.proxy import ProxyFault, StoreProxy
from chaos.harness.stores.seaweed import running_seaweed
from kraft.credentials.secret_keys import variable_of
from kraft.launch.children import spawn_program
from kraft.system.child_exit import ChildProcess
from metadata.configs.bucket_keys import (
    BACKUP_INTERVAL,
    BACKUP_RETENTION,
    SECRETS_KEY,
    STORE_ENDPOINT,
    STORE_URL,
)
from metadata.configs.restore_keys import RESTORE_BROKERS, RESTORE_URL

SETTINGS = {BACKUP_INTERVAL: "1000", BACKUP_RETENTION: "5000"}
"""Short times, so that faults meet backups and the deletion of old objects."""


class RunBucket:
    """`door` is the proxy before the server, or the directory.

    `losses` has the monotonic times between which each restore may have lost records.
    """

    def __init__(self, url: str, door: StoreProxy | Path, settings: Mapping[str, str], brokers: int) -> None:
        self.losses: list[tuple[float, float]] = []
        self._url = url
        self._door = door
        self._settings = {**SETTINGS, **settings, SECRETS_KEY: secrets.token_hex(32)}
        self._brokers = brokers

    def spawn(
        self, arguments: Sequence[str], environment: Mapping[str, str], log: int, ready: int
    ) -> ChildProcess:
        """A `Spawn` that gives a node the keys of the present cluster."""
        number = len(self.losses)
        settings = {**self._settings, STORE_URL: f"{self._url}/{number}"}
        if number:
            settings |= {RESTORE_URL: f"{self._url}/{number - 1}", RESTORE_BROKERS: str(self._brokers)}
        variables = {name: text for name, text in environment.items() if not name.startswith("AWS_")}
        variables |= {variable_of(key): text for key, text in settings.items()}
        return spawn_program(arguments, variables, log, ready)

    def fail(self, fault: ProxyFault) -> None:
        """Begin a fault. A directory can only be away."""
        if isinstance(self._door, StoreProxy):
            self._door.fault = fault
        else:
            self._door.rename(self._door.with_suffix(".away"))

    def heal(self) -> None:
        """End the fault."""
        if isinstance(self._door, StoreProxy):
            self._door.fault = None
        else:
            self._door.with_suffix(".away").rename(self._door)


@contextlib.asynccontextmanager
async def run_bucket(
    kind: StoreKind | None, directory: Path, brokers: int
) -> AsyncIterator[RunBucket | None]:
    """Provide the store in `directory`, if the run has a store. Raises StartError."""
    match kind:
        case None:
            yield None
        case StoreKind.FILE:
            (volume := directory / "volume").mkdir(parents=True)
            yield RunBucket(volume.as_uri(), volume, {}, brokers)
        case StoreKind.SEAWEEDFS:
            with running_seaweed(directory) as server:
                proxy = StoreProxy(server.port)
                async with proxy.listening() as endpoint:
                    settings = server.settings() | {STORE_ENDPOINT: endpoint}
                    yield RunBucket(server.url("chaos"), proxy, settings, brokers)
