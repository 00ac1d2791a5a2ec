"""Finds the files that a version of an Iceberg table needs, without Arrow or PyIceberg."""

import asyncio
from typing import Annotated

import msgspec

from kafkawire.private.iceberg import OWN_FILES, location_of
from kraft.server.object_store.manifests import live_paths
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.table_folder import TableFolder
from logstore.remote.extents import DamagedObjectError
from replication.backups.table_expiry import History


class _Snapshot(msgspec.Struct, rename="kebab"):
    sequence_number: int
    manifest_list: str
    summary: dict[str, str]

    @property
    def own_files(self) -> set[str]:
        return set(self.summary.get(OWN_FILES, "").split())


class _Metadata(msgspec.Struct):
    snapshots: Annotated[list[_Snapshot], msgspec.Meta(min_length=1)]


class TableVersions:
    """Reads the versions in one folder, and each manifest only once. Each coroutine raises BucketError."""

    def __init__(self, store: ObjectStore, folder: str) -> None:
        self.folder = TableFolder(store, folder)
        self._location = f"{location_of(folder)}/"
        self._named: dict[str, list[str]] = {}

    async def current_files(self, metadata: str) -> set[str]:
        """A version's metadata file, and the files of its current snapshot: all that a restore needs."""
        return {metadata} | await self._files_of((await self._snapshots(metadata))[-1])

    async def own_files(self, metadata: str) -> set[str]:
        """The files that only the writer of the current snapshot reads. Their loss costs no row."""
        return (await self._snapshots(metadata))[-1].own_files

    async def history(self, metadata: str) -> History:
        """The files that any snapshot of this version, or of a later version, may need."""
        oldest = (await self._snapshots(metadata))[0]
        return History(oldest.sequence_number, await self._files_of(oldest) | oldest.own_files)

    async def _snapshots(self, metadata: str) -> list[_Snapshot]:
        try:
            return msgspec.json.decode(await self.folder.get(metadata), type=_Metadata).snapshots
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise DamagedObjectError(f"{self.folder.object_name(metadata)} is damaged: {error}") from None

    async def _files_of(self, snapshot: _Snapshot) -> set[str]:
        manifest_list = snapshot.manifest_list.removeprefix(self._location)
        files = {manifest_list}
        for manifest in await self._named_in(manifest_list):
            files.update([manifest], await self._named_in(manifest))
        return files

    async def _named_in(self, name: str) -> list[str]:
        if name not in self._named:
            data = await self.folder.get(name)
            try:
                paths = await asyncio.to_thread(live_paths, data)
            except ValueError as error:
                raise DamagedObjectError(f"{self.folder.object_name(name)} is damaged: {error}") from None
            self._named[name] = [path.removeprefix(self._location) for path in paths]
        return self._named[name]
