"""A short life of a backup on two brokers, which checks its own results."""

from chaos.bucket.false_answers import FalseAnswers
from chaos.bucket.objects import ObjectReader, catalog_in
from chaos.bucket.world import World
from chaos.cluster.plan import Plan
from kafkawire.errors import KafkaError
from kafkawire.private.backups import CHECK_BACKUPS
from kafkawire.private.call import Nothing
from kafkawire.private.restore_points import KEEP_POINT, RELEASE_POINT, KeepPoint, ReleasePoint
from kraft.server.broker.bucket import late_puts
from replication.backups import signs
from replication.backups.names import CatalogName
from tests.bucket.rounds.scripts import back_up, problems
from tests.bucket.tiers.scenes import Scene
from tests.bucket.upkeep.test_kept_points import call, kept

SETTINGS = {
    "backup.interval.ms": "100",
    "backup.retention.ms": "1000",
    "backup.verify.interval.ms": "3000",
    "log.retention.check.interval.ms": "300",
}


def value_at(offset):
    return b"record %d." % offset + bytes(1000)


class Life:
    """Record 0 ends up only in the point `draft`, record 1 only in `audit`, and the others in the topic."""

    def __init__(self, choose):
        # Shortens the waits before a deletion.
        signs.LATE_PUT_MS = 2000
        late_puts.LATE_PUT_MS = 2000
        self.world = World(Plan(0))
        self.world.stores.open = FalseAnswers(self.world.stores, choose).open
        self.reader = ObjectReader(self.world.stores.ever_put)
        self.scene = Scene(2, SETTINGS, world=self.world, min_insync_replicas=1)
        self.cluster = self.scene.cluster
        self.end = 0
        self.kept = set()
        self.world.stores.on_delete.append(self.check_deletion)

    def run(self):
        scene = self.scene
        cluster = self.cluster
        self.produce(4)
        self.keep("draft")
        scene.delete_records(1)
        self.keep("audit")
        scene.delete_records(2)
        cluster.machines[1].crash(power_lost=False)
        scene.until_in_sync(1)
        self.produce(1)
        back_up(cluster)
        cluster.machines[1].start()
        scene.until_in_sync()
        self.retry(lambda: cluster.image.bucket.expired_below)
        self.kept.remove("draft")
        self.retry(lambda: call(scene, RELEASE_POINT, ReleasePoint("draft")).is_done)
        self.await_erasure()
        self.check_end()

    def produce(self, count):
        for offset in range(self.end, self.end + count):
            assert self.scene.produce([offset], value=value_at(offset)) == [offset]
        self.end += count

    def retry(self, attempt):
        """Repeat a command that fails, as an operator would."""
        failure = None
        for _ in range(300):
            try:
                if result := attempt():
                    return result
            except KafkaError as error:
                failure = error
                self.world.clients.clear()
            self.world.run_for(0.25)
        raise AssertionError(f"no success: {failure}; {problems(self.cluster)}")

    def keep(self, name):
        def attempt():
            number = kept(self.scene).get(name) if attempts else None
            attempts.append(KeepPoint(name, number or back_up(self.cluster).number))
            return call(self.scene, KEEP_POINT, attempts[-1]).is_done

        attempts = []
        self.retry(attempt)
        self.kept.add(name)

    def await_erasure(self):
        """If the store has only pretended to delete, a further record brings the next expiry."""
        for step in range(1, 200):
            if not any(value_at(0) in data for data in self.cluster.store.objects.values()):
                return
            self.produce(step % 20 == 0)
            self.world.run_for(0.25)
        raise AssertionError(f"the released record stays: {problems(self.cluster)}")

    def check_deletion(self, _url, deleted):
        """No object of a kept point, or of a catalog that has not expired, is ever deleted."""
        objects = self.world.stores.ever_put
        bucket = self.cluster.image.bucket
        for name in filter(None, map(CatalogName.parse, objects)):
            if name.kept_as in self.kept or not (name.kept_as or bucket.has_expired(str(name), name.number)):
                needed = {str(name)}.union(
                    *map(self.reader.reached, catalog_in(objects, str(name)).remote_logs())
                )
                assert deleted not in needed, f"{deleted} is deleted, and {name} needs it"

    def check_end(self):
        scene = self.scene
        objects = self.cluster.store.objects
        scene.until_all_logs_have(start=2, local_start=self.end, end=self.end)
        assert self.retry(lambda: scene.read(2)) == [*range(2, self.end)]
        self.retry(lambda: not call(scene, CHECK_BACKUPS, Nothing()).problems)
        self.retry(lambda: kept(scene).keys() == {"audit"})
        scene.until_in_sync()
        audit = catalog_in(objects, max(name for name in objects if "audit" in name))
        for catalog, offsets in ((audit, range(1, 4)), (self.cluster.catalog, range(2, self.end))):
            batches = ObjectReader(objects).batches(catalog.remote_log(scene.replicas[0].key))
            assert all(value_at(offset) in batch for offset, batch in zip(offsets, batches, strict=True))
