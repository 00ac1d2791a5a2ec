"""Steps of tests on simulated clusters. Each step waits for its effect in virtual time."""

from types import SimpleNamespace

from chaos.bucket.cluster import scripted_cluster
from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.records import headers, records
from kraft.client.admin import Admin
from tests.bucket.clusters import BucketCluster
from tests.mirrors.sides import Side


def side_of(client):
    return Side(SimpleNamespace(plan=SimpleNamespace(bootstrap="")), client)


def ask(cluster, method, *arguments, **options):
    """Call a method of `Side`."""
    return cluster.do(lambda client: method(side_of(client), *arguments, **options))


def create(cluster, name, partitions=1, factor=1, configs=None):
    shape = {"partitions": partitions, "replication_factor": factor, "configs": configs}
    cluster.do(lambda client: Admin(client).create_topic(name, **shape))


def append(cluster, topic, *values, **options):
    result = ask(cluster, Side.append, topic, *values, **options)
    assert not result.error_code
    return result.base_offset


def back_up(cluster):
    return ask(cluster, BucketCluster.back_up)


def set_default(cluster, key, value):
    kind = IncrementalAlterConfigsRequest
    request = kind(
        resources=[
            kind.AlterConfigsResource(4, "", [kind.AlterConfigsResource.AlterableConfig(key, 0, value)])
        ]
    )
    cluster.do(lambda client: client.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, request))
    assert cluster.image.configs.cluster_defaults[key] == value


def restored(old_cluster, brokers=1, settings=()):
    """A new cluster from the backup of `origin`, whose machines die. The logs may not be built yet."""
    for machine in old_cluster.machines.values():
        if machine.process is not None:
            machine.crash(power_lost=True)
    keys = {"restore.url": old_cluster.url, "restore.min.brokers": str(brokers), **dict(settings)}
    return scripted_cluster(keys, brokers=brokers, world=old_cluster.world)


def restoring(cluster):
    return {topic.name for topic in cluster.image.topics if topic.restored and topic.restored.needs_logs}


def await_logs(cluster, but=()):
    cluster.world.until("the restore does not end", lambda: restoring(cluster) == set(but))


def stored(log):
    """The bytes of a local log."""
    found = b""
    offset = log.local_start_offset
    while offset < log.end_offset:
        piece = log.read(offset, 1 << 20, up_to=log.end_offset)
        found = found + bytes(piece.bytes())
        offset = piece.next_offset
    return found


def committed_values(log):
    """What a consumer with `read_committed` gets. No transaction may be open."""
    assert log.first_undecided() is None
    data = stored(log)
    values = []
    aborting = set()
    aborted = log.aborted_transactions(log.start_offset, log.end_offset)
    for at, header in headers(data):
        if header.is_control:
            aborting.discard(header.producer_id)
        elif (header.producer_id, header.base_offset) in aborted:
            aborting.add(header.producer_id)
        elif header.producer_id not in aborting:
            values += [record.value for record in records(data, at)]
    return values
