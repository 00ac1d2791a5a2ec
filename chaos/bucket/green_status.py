"""The rule that a green status implies a restorable point.

A status is green if it has a restore point, and no problem. The store must then have each object of that
point, with the bytes that the brokers have sent. Only a loss that the cluster cannot know yet is excused: no
verification has reported the loss, and the brokers have had no time for a check of their own.
"""

from collections.abc import Collection

import msgspec

from chaos.bucket.conditions import LOSES_OBJECT, VERIFY_EVERY
from chaos.bucket.judged_cluster import JudgedCluster
from chaos.bucket.workloads import RepeatingClient
from chaos.cluster.checks.invariants import ViolationError
from chaos.mirrors.operators import call
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import DESCRIBE_BACKUPS, BackupStatus
from kafkawire.private.call import Nothing, PrivateCall
from kafkawire.private.restore_points import VERIFY_POINT, VerifyStep
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kraft.admin.operations.backups.status import problem_lines
from kraft.client.cluster import ClusterClient
from replication.backups.names import data_number

LOOKS_AT_A_LOSS = 4
LONGEST_SCAN = 3.0
"""Seconds. The interval counts from the end of a scan, and a scan misses a loss after its listing."""


def check_status(own: JudgedCluster, status: BackupStatus, known_losses: Collection[str] = ()) -> None:
    """Raise ViolationError if a green status names a restore point that cannot be restored."""
    if status.restore_point is None or problem_lines(status.problems):
        return
    stores = own.world.stores
    number = status.restore_point.number
    for point in (kept for kept in own.catalogs.kept() if kept.catalog.name.number == number):
        own.world.exercised["green statuses judged"] += 1
        prefixes = [stores[url].objects for url in (own.url, *point.catalog.origins)]
        for name in sorted(point.objects):
            content = next((objects[name] for objects in prefixes if name in objects), None)
            if name in known_losses or content != stores.ever_put[name]:
                raise ViolationError(f"the status is green, and {point.catalog.name} needs the bad {name}")


def _lose_an_object(own: JudgedCluster, choice: float) -> str | None:
    """Lose a data object of the newest restore point, and return the object's name."""
    point = own.catalogs.judged.get(own.image.bucket.restore_point)
    names = sorted(name for name in point.objects if data_number(name) is not None) if point else []
    if not names:
        return None
    name = names[int(choice * len(names))]
    own.world.trace.note("lost", name)
    own.world.stores.lost.add(name)
    return name


def put_back(own: JudgedCluster) -> None:
    """Put the lost objects back. An object that has expired meanwhile stays away."""
    lost = own.world.stores.lost
    for name in sorted(lost):
        if any(leftover.endswith(name) for leftover in own.catalogs.leftovers()):
            del own.store.objects[name]
    lost.clear()


class StatusWatcher(RepeatingClient):
    """Judges the status of each broker in turn. With LOSES_OBJECT, also after a loss that `verify` finds."""

    async def session(self, cluster: ClusterClient) -> None:
        own = self.own
        await self.sleep_until(self.now + self.rng.expovariate(1 / own.rates.every.get(LOSES_OBJECT, 2.0)))
        await cluster.metadata(())
        broker_id = self.rng.choice(own.brokers)
        check_status(own, await call(DESCRIBE_BACKUPS, Nothing(), cluster, broker_id))
        if LOSES_OBJECT in own.rates.every and not self.stopping.is_set():
            try:
                await self._verify_a_loss(cluster, broker_id)
            finally:
                put_back(own)

    async def _verify_a_loss(self, cluster: ClusterClient, broker_id: int) -> None:
        own = self.own
        broker = own.broker(broker_id)
        step = VerifyStep(own.image.bucket.restore_point)
        lost = _lose_an_object(own, self.rng.random())
        while lost is not None:
            verified = await _call_broker(cluster, broker_id, VERIFY_POINT, step)
            if any(damage.object_name == lost for damage in verified.damages):
                break
            if verified.cursor is None:  # only an unfinished copy has needed the object
                return
            step = VerifyStep(step.catalog, cursor=verified.cursor)
        for _ in range(LOOKS_AT_A_LOSS if lost is not None else 0):
            status = await _call_broker(cluster, broker_id, DESCRIBE_BACKUPS, Nothing())
            if own.broker(broker_id) is broker:  # a crash may come before the metadata have the finding
                own.world.exercised["statuses after a known loss"] += 1
                check_status(own, status, own.world.stores.lost)
            await self.pause(0.4)


async def _call_broker[A, R](
    cluster: ClusterClient, broker_id: int, kind: PrivateCall[A, R], argument: A
) -> R:
    """Make a call that no other broker may answer. Raises FAILURES."""
    request = PrivateCallRequest(kind.name, msgspec.json.encode(argument), 5000)
    response = await cluster.call(broker_id, ApiKey.PRIVATE_CALL, request, 10.0)
    if response.error_code:
        raise KafkaError(ErrorCode(response.error_code), response.error_message or "")
    return kind.decode_reply(bytes(response.reply))


def check_unannounced_loss(own: JudgedCluster) -> None:
    """Check that a healed cluster finds a loss by itself. Raises ViolationError."""

    async def status(cluster: ClusterClient) -> BackupStatus:
        await cluster.metadata(())
        return await _call_broker(cluster, own.brokers[-1], DESCRIBE_BACKUPS, Nothing())

    if LOSES_OBJECT in own.rates.every and _lose_an_object(own, own.world.stores.rng.random()):
        own.world.run_for(2 * VERIFY_EVERY)
        if not problem_lines((seen := own.do(status)).problems):
            own.world.run_for(2 * LONGEST_SCAN - VERIFY_EVERY)  # in all, one interval between two scans
            seen = own.do(status)
        check_status(own, seen, own.world.stores.lost)
        put_back(own)
