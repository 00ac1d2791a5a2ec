"""Remembers the catalogs whose put has failed, since the store may still carry such a put out.

A restore may choose any stored catalog, so a catalog must never appear after its objects were deleted. Expiry
spares or deletes each catalog that it lists, but a listing cannot show a put that is still on its way.

For example, the put of catalog 25 times out, and the next round stores and commits another catalog 25. With a
short retention, expiry would at once delete the objects of the first attempt. So expiry stops short of number
25 for `LATE_PUT_MS`. A revival may need objects of any age, so it stops all expiry for that time. The puts of
an earlier coordinator are unknown, and its signs of life ask for that time.
"""

from collections.abc import Callable

from kafkawire.aliases import Buffer
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import StoreFullError
from replication.backups.names import CatalogName
from replication.backups.signs import LATE_PUT_MS


class LatePuts:
    """Each put of a catalog goes through `put_catalog`."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._now = monotonic
        self._awaited_until: dict[int, float] = {}
        """By a catalog's number, the time until which a failed put may take effect."""
        self._under_way: list[int] = []

    async def put_catalog(
        self, store: ObjectStore, name: CatalogName, data: Buffer, *, revives: bool = False
    ) -> None:
        """Store a catalog. Raises BucketError."""
        number = 0 if revives else name.number
        self._under_way.append(number)
        try:
            await store.put(str(name), data)
        except StoreFullError:  # the store has refused the object
            raise
        except BaseException:  # a cancelled request may be on its way too
            self._forget_old_puts()
            self._awaited_until[number] = self._now() + LATE_PUT_MS / 1000
            raise
        finally:
            self._under_way.remove(number)

    def awaited_numbers(self) -> list[int]:
        """The numbers of the catalogs that may appear after a listing which begins now; 0 for a revival."""
        self._forget_old_puts()
        return [*self._awaited_until, *self._under_way]

    def _forget_old_puts(self) -> None:
        now = self._now()
        self._awaited_until = {number: until for number, until in self._awaited_until.items() if until > now}
