"""The workers of a queue, implemented with our own client."""

from __future__ import annotations

import asyncio
import random
import time

from chaos.harness.clients.client_process import Stop
from chaos.harness.clients.journal import ClientJournal
from chaos.harness.clients.kraft_reading import options_of
from chaos.harness.clients.tasks import Task
from chaos.queues import members
from chaos.queues.queue import HARNESS_QUEUE
from chaos.queues.tap import TappedCluster, Witness
from chaos.queues.unruly import misbehave


async def work(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """A member and two unruly workers. After the stop, a further member drains the queue."""
    witness, rng = Witness(task.name, HARNESS_QUEUE, time.monotonic, journal.queue_event), random.Random()
    witness.note(HARNESS_QUEUE.declared(task.name, witness.now()))
    async with TappedCluster(witness, task.bootstrap, options_of(task)) as cluster:
        workers = (members.work, misbehave, misbehave)
        await asyncio.gather(*(each(cluster, rng, lambda: stop.asked) for each in workers))
        await members.drain(cluster, rng)
