"""A catalog that was stored and never committed keeps its objects, is superseded, and expires."""

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.false_answers import STALENESS, Answer, FalseAnswers
from chaos.bucket.objects import ObjectReader, catalog_in
from chaos.bucket.world import World
from chaos.cluster.plan import Plan
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kraft.client.admin import Admin
from replication.backups.choice import choose_catalog
from replication.backups.names import CatalogName
from tests.bucket.restore.scripts import append, ask, back_up, create
from tests.chaos.children import in_a_child
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster

SETTINGS = {"backup.interval.ms": "100", "backup.retention.ms": "5000"}


class CatalogPuts:
    """While `is_refusing` is set, a catalog's put gets the `next_answer` once, and a refusal otherwise."""

    def __init__(self):
        self.is_refusing = False
        self.next_answer = None
        self.answered = None

    def choose(self, request):
        if not (self.is_refusing and request.startswith("put catalogs/")):
            return None
        if self.next_answer is None or self.answered:
            return Answer.REFUSED
        self.answered = request.removeprefix("put ")
        return self.next_answer


def fail_the_revival_and_delete_its_topic(failure):
    world = World(Plan(0))
    puts = CatalogPuts()
    world.stores.open = FalseAnswers(world.stores, puts.choose).open
    cluster = scripted_cluster(SETTINGS, brokers=1, world=world)
    objects = cluster.store.objects
    reader = ObjectReader(world.stores.ever_put)

    def check_stored_catalogs(_url, _name):
        for name in filter(CatalogName.parse, objects):
            for log in catalog_in(objects, name).remote_logs():
                assert reader.reached(log) <= objects.keys(), f"{name} lacks an object"

    world.stores.on_put.append(check_stored_catalogs)
    world.stores.on_delete.append(check_stored_catalogs)
    create(cluster, "orders", configs={"remote.storage.enable": "true"})
    append(cluster, "orders", b"an order")
    back_up(cluster)
    cluster.do(lambda client: Admin(client).delete_topic("orders"))
    back_up(cluster)

    puts.is_refusing = True
    ask(cluster, Side.call, RESTORE_TOPIC, RestoreTopic("orders", "again"))
    world.run_for(30.0)  # only the restore delays the expiry of its source now
    puts.next_answer = failure
    world.until("no round tries again", lambda: puts.answered)
    cluster.do(lambda client: Admin(client).delete_topic("again"))
    world.run_for(STALENESS)
    assert puts.answered in objects

    puts.is_refusing = False
    back_up(cluster)
    stored = [CatalogName.parse(name) for name in objects if name.startswith("catalogs/")]
    assert str(choose_catalog(cluster.url, stored)) == cluster.image.bucket.catalog
    world.until("the record stays", lambda: not any(b"an order" in data for data in objects.values()))


def damage_a_failed_attempt():
    world = World(Plan(0))
    puts = CatalogPuts()
    world.stores.open = FalseAnswers(world.stores, puts.choose).open
    cluster = scripted_cluster(SETTINGS | {"backup.retention.ms": "30000"}, brokers=1, world=world)
    create(cluster, "orders")
    first = back_up(cluster)
    append(cluster, "orders", b"an order")
    back_up(cluster)
    world.run_for(25.0)
    puts.is_refusing = True
    puts.next_answer = Answer.EMPTY
    append(cluster, "orders", b"another order")
    world.until("no round begins", lambda: puts.answered)
    puts.is_refusing = False
    back_up(cluster)
    objects = cluster.store.objects
    objects[puts.answered] = objects[puts.answered][:20]
    world.run_for(15.0)
    assert min(filter(None, map(CatalogName.parse, objects))).number > first.number
    assert puts.answered in objects


def test_a_damaged_attempt_does_not_block_expiry():
    in_a_child(damage_a_failed_attempt)


@pytest.mark.parametrize("failure", [Answer.EMPTY, Answer.STALE], ids=["a lost reply", "a late put"])
def test_a_stored_catalog_has_its_objects(failure):
    in_a_child(fail_the_revival_and_delete_its_topic, failure)
