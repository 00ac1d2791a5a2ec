"""Keeps a broker from creating a log under a name that its disk cannot hold.

A controller refuses such topics by the rules of its own disk. This guard covers the rest: a controller on
another system, and a deleted `Orders` whose log is still there when `orders` is created.
"""

from collections.abc import Collection, Sequence

from kraft.process.events import Events
from kraft.server.system.disks import name_rules
from logstore.disk.storage import Storage
from replication.replicas import NoRoomForLogError

MOST_REPORTED = 1000


class NameGuard:
    """Checks the names of new logs against the log directories `paths`."""

    def __init__(self, storage: Storage, paths: Sequence[str]) -> None:
        self._storage = storage
        self._rules = {path: name_rules(storage, path) for path in paths}
        self._reported: set[str] = set()

    def check(self, name: str, online: Sequence[str], opening: Collection[str]) -> None:
        """Raise NoRoomForLogError, which postpones the log. `opening` are the logs that are being created."""
        for path in online:
            if reason := self._problem(path, name, opening):
                if name not in self._reported and len(self._reported) < MOST_REPORTED:
                    self._reported.add(name)
                    Events("log").warning("log.postponed", directory=f"{path}/{name}", reason=reason)
                raise NoRoomForLogError(f"{path}/{name}", reason)
        self._reported.discard(name)

    def _problem(self, path: str, name: str, opening: Collection[str]) -> str | None:
        rules = self._rules[path]
        if rules.ignores_case:
            existing = self._storage.list(path) if self._storage.exists(f"{path}/{name}") else ()
            for other in (*existing, *opening):
                if other != name and other.lower() == name.lower():
                    return f"the disk ignores case, and has {other}. Delete one of the two topics"
        return rules.device_problem(name)
