"""Adds the faults of the store, unclean elections, and the loss of all machines."""

import random
from collections.abc import Callable
from functools import partial
from typing import Any

from chaos.bucket.conditions import EVENTS, UNCLEAN
from chaos.bucket.stores import StoreFault, Stores, Trouble
from chaos.cluster.full_disks import FullDisks
from chaos.cluster.machines.nodes import Machine

STALE_FOR = (1.5, 3.5)
"""Seconds. Records that the stale replica misses are often uploaded, and offloaded."""


class BucketFaults(FullDisks):
    """The arguments after `stores` are those of `Faults`."""

    def __init__(self, stores: Stores, *args: Any) -> None:
        super().__init__(*args)
        self._stores = stores
        self._actions |= {trouble.value: partial(self._trouble, trouble) for trouble in Trouble}
        self._actions[UNCLEAN] = self._elect_uncleanly

    def _trouble(self, trouble: Trouble) -> str:
        rng = self._rng
        faults = self._stores.faults
        node_id = (
            rng.choice([None, *(machine.node_id for machine in self._brokers())])
            if rng.random() < 0.6
            else None
        )
        fault = StoreFault(trouble, node_id, 1.0 if trouble is Trouble.AWAY else rng.choice((0.2, 0.5, 1.0)))
        faults.append(fault)
        self._lasting(lambda: faults.remove(fault) if fault in faults else None)
        return f"{node_id or 'all'} {fault.share}"

    def _elect_uncleanly(self) -> str | None:
        """Keep a broker down. Then let only that broker run for a while."""
        up = self._brokers()
        is_other_loss_under_way = self._kept_down or self._loss_budget.is_spent()
        if len(up) < 2 or is_other_loss_under_way or EVENTS not in self._image().topics:
            return None
        stale = self._rng.choice(up)
        seconds = self._rng.uniform(*STALE_FOR)
        self._keep_only([machine for machine in up if machine is not stale])
        self._after(seconds, self._keep_only, [stale])
        self._after(seconds + self._rng.uniform(*STALE_FOR), self._keep_only, list(self._machines.values()))
        return str(stale.node_id)

    def _keep_only(self, running: list[Machine]) -> None:
        if self._healed:
            return
        for machine in self._machines.values():
            if machine in running:
                self._release(machine)
            elif not machine.is_controller:
                self._keep_down(machine, cleanly=False)

    def crowd(self, rng: random.Random) -> None:
        """Add faults within the next moments, since a restore is too short to meet many by chance."""
        kinds = [kind for kind in self._rates.every if kind in self._actions]
        if kinds:
            for kind in rng.choices(kinds, k=3):
                self._after(rng.expovariate(3.0), self.happen_now, kind)

    def restart(self, broker_id: int, stopped: Callable[[], object]) -> None:
        """Restart a broker with SIGTERM."""
        self._end_cleanly(self._machines[broker_id], stopped)

    def destroy(self) -> None:
        """End all machines for good."""
        self._trace.note("all machines are lost")
        self._healed = True
        for machine in self._machines.values():
            self._keep_down(machine, cleanly=False)

    def heal(self) -> None:
        """See `Faults`."""
        super().heal()
        self._stores.faults.clear()
