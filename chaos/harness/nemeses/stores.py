"""Faults of the bucket, and the loss of everything but the bucket."""

import asyncio
import time
from collections.abc import Collection
from random import Random
from typing import ClassVar

from chaos.harness.nemeses.base import Nemesis
from chaos.harness.nemeses.replaced import empty
from chaos.harness.options import StoreKind, Workload
from chaos.harness.stage import Stage
from chaos.harness.stores.proxy import Away, Delayed, LosingResponses, ProxyFault, Refusing
from kraft.launch.children import concurrently

AFTER_BACKUP = (0.0, 1.5)
"""Seconds for which the load and the periodic backups go on after the requested backup."""


class _BucketNemesis(Nemesis):
    """A nemesis for a run with one of `stores`."""

    stores: ClassVar[tuple[StoreKind, ...]] = tuple(StoreKind)

    def __init__(self, stage: Stage, rng: Random) -> None:
        super().__init__(stage, rng)
        if stage.bucket is None or stage.crew is None:
            raise TypeError("this run has no bucket")
        self.bucket = stage.bucket
        self.crew = stage.crew

    @classmethod
    def conflict(cls, store: StoreKind | None, workloads: Collection[Workload]) -> str | None:
        """See `Nemesis`."""
        del workloads
        return None if store in cls.stores else f"needs --store {' or '.join(cls.stores)}"


class Restore(_BucketNemesis):
    """Kills all nodes under load, deletes their disks, and restores the newest restore point."""

    name = "restore"
    hold = (0.0, 0.0)

    @classmethod
    def conflict(cls, store: StoreKind | None, workloads: Collection[Workload]) -> str | None:
        """The judge of queues does not know that a restore takes deliveries back."""
        if Workload.QUEUE in workloads:
            return f"cannot be used with --workload {Workload.QUEUE}"
        return super().conflict(store, workloads)

    async def inject(self) -> str:
        """Back up once the clients work, and lose the cluster a moment later."""
        stage = self.stage
        self.hit = self.stage.everybody
        await self.crew.until_at_work()
        requested = time.monotonic()
        await stage.back_up()
        await asyncio.sleep(self.rng.uniform(*AFTER_BACKUP))
        await asyncio.gather(*map(stage.faults.kill, self.hit))
        for node_id in self.hit:
            await asyncio.to_thread(empty, stage.home(node_id))
        await self.crew.kill()  # last, so that the journals have the last responses
        self.bucket.losses.append((requested, time.monotonic()))
        return "every node has lost its disk"

    async def heal(self) -> None:
        """Start the new cluster and new clients, and wait for their work and for a new restore point."""
        await concurrently([self.stage.faults.restart(node_id) for node_id in self.hit])
        await self.crew.revive()
        await self.crew.until_at_work()
        await self.stage.back_up()


class _StoreFault(_BucketNemesis):
    """Each request to the store meets `fault`."""

    stores: ClassVar[tuple[StoreKind, ...]] = (StoreKind.SEAWEEDFS,)
    fault: ClassVar[ProxyFault]

    async def inject(self) -> str:
        """Begin the fault."""
        self.bucket.fail(self.fault)
        return "the bucket"

    async def heal(self) -> None:
        """End the fault, and wait for a restore point."""
        self.bucket.heal()
        await self.stage.back_up()


class StoreAway(_StoreFault):
    """The server closes each connection, or the directory is gone like an unmounted volume."""

    name = "store-away"
    stores = tuple(StoreKind)
    fault = Away()


class StoreSlow(_StoreFault):
    """Each request waits for longer than the time between two backups."""

    name = "store-slow"
    fault = Delayed(2.0)


class StoreThrottles(_StoreFault):
    """The server asks its clients to slow down."""

    name = "store-throttles"
    fault = Refusing(503, "SlowDown")


class StoreLosesResponses(_StoreFault):
    """Each request takes effect, and then fails."""

    name = "store-loses-responses"
    fault = LosingResponses()
