"""Steps for tests of simulated clusters."""

import asyncio
import functools
from itertools import cycle

from chaos.bucket.objects import catalog_in
from chaos.mirrors.operators import call
from kafkawire.apis import ApiKey
from kafkawire.private.backups import CREATE_BACKUP, DESCRIBE_BACKUPS, CreateBackup
from kafkawire.private.call import Nothing
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from metadata.controller.commands import all_commands as commands
from metadata.records import ConfigResourceType
from tests.chaos.children import in_a_child

_SCRIPTS = {}


def _run(key, arguments):
    _SCRIPTS[key](**arguments)


def forked(test):
    """Run the test in a child process."""
    _SCRIPTS[id(test)] = test
    return functools.wraps(test)(lambda **arguments: in_a_child(_run, id(test), arguments))


def spawn(cluster, broker_id, work):
    return cluster.machines[broker_id].process.spawn(work)


def order(cluster, command):
    """The controller's reply."""
    sender = next(broker_id for broker_id in cluster.brokers if cluster.broker(broker_id))
    task = spawn(cluster, sender, cluster.broker(sender)._base.controller.call(command, 10))
    cluster.world.until("the controller does not reply", task.done)
    return task.result()


def new_topic(name, *replicas, configs=()):
    assignments = tuple(commands.ReplicaAssignment(*assignment) for assignment in enumerate(replicas))
    entries = tuple(commands.ConfigEntry(*config) for config in dict(configs).items())
    return commands.CreateTopics((commands.NewTopic(name, assignments=assignments, configs=entries),))


def create(cluster, *replicas, configs=()):
    order(cluster, new_topic("t", *replicas, configs=configs))
    for index, broker_ids in enumerate(replicas):
        cluster.world.until(
            "no log", lambda i=index, n=broker_ids: len([*cluster.replicas(("t", i))]) == len(n)
        )


def setting(name, value, broker=""):
    op = commands.AlterConfigOp.DELETE if value is None else commands.AlterConfigOp.SET
    change = commands.ConfigAlteration(name, op, value)
    return commands.IncrementalAlterConfigs(
        (commands.AlterConfigsResource(ConfigResourceType.BROKER, broker, (change,)),)
    )


async def produce(client, *indexes, acks=-1):
    """One record for each of these partitions, which have one leader."""
    batch = memoryview(build_batch([(-1, b"key", b"value")]))
    request = ProduceRequest(None, acks, 10_000, [ProducePartition("t", index, batch) for index in indexes])
    response = await client.call((await client.leader("t", indexes[0])).node_id, ApiKey.PRODUCE, request)
    assert not any(result.error_code for result in response.results)


def append(cluster, *indexes, acks=-1):
    cluster.do(lambda client: produce(client, *indexes, acks=acks))


def append_in_turn(cluster, indexes, seconds):
    """Send each record when the record before is acknowledged. Returns the waits."""

    async def work(client):
        now = asyncio.get_running_loop().time
        waits = []
        turns = cycle(indexes)
        while sum(waits) < seconds:
            began = now()
            await produce(client, next(turns))
            waits.append(now() - began)
        return waits

    return cluster.do(work)


def ask(cluster, ticket=""):
    return cluster.do(lambda client: call(CREATE_BACKUP, CreateBackup(ticket), client))


def back_up(cluster, ticket=""):
    for _ in range(50):
        if (created := ask(cluster, ticket)).restore_point:
            return created.restore_point
        ticket = created.ticket
    raise AssertionError(created)


def status(cluster, broker=-1):
    async def work(client):
        await client.metadata([])
        return await call(DESCRIBE_BACKUPS, Nothing(), client, broker)

    return cluster.do(work)


def problems(cluster):
    return "\n".join(problem.message for problem in status(cluster).problems)


def restart(cluster, *node_ids):
    for node_id in node_ids:
        cluster.machines[node_id].crash(power_lost=False)
    for node_id in node_ids:
        cluster.machines[node_id].start()
    cluster.world.until("the cluster does not come up", cluster.serves)


def points(cluster):
    objects = cluster.store.objects
    return [catalog_in(objects, name) for name in sorted(objects) if name.endswith(".whole")]


def ends(catalog, name="t"):
    return [
        log.end_offset for topic in catalog.topics.values() if topic.name == name for log in topic.partitions
    ]
