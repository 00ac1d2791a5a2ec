"""One tiered partition in a simulated cluster."""

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.stores import StoreFault, Trouble
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest
from kafkawire.protocol.records.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest
from kafkawire.records import build_batch, headers
from kraft.client.admin import Admin
from metadata.records import ConfigResourceType
from replication.follower import OfflineRole

TOPIC = "tiered"
VALUE = bytes(1000)
CONFIGS = {"remote_storage_enable": "true", "local_retention_ms": 1, "internal_segment_bytes": 2500}


def _dotted(configs):
    return {key.replace("_", "."): str(value) for key, value in configs.items()}


class Scene:
    """Each batch has one record, and each segment two batches. Configs have underscores for dots."""

    def __init__(self, brokers=3, settings=None, world=None, **configs):
        self.cluster = scripted_cluster(settings, brokers=brokers, world=world)
        self.world = self.cluster.world
        self.machines = self.cluster.machines
        shape = {"partitions": 1, "replication_factor": brokers, "configs": _dotted(CONFIGS | configs)}
        self.cluster.do(lambda client: Admin(client).create_topic(TOPIC, **shape))
        self.until_in_sync()

    @property
    def state(self):
        return self.cluster.image.topics.by_name[TOPIC].partitions[0]

    @property
    def replicas(self):
        return list(self.cluster.replicas((TOPIC, 0)))

    @property
    def remote(self):
        return self.cluster.catalog.remote_log(self.replicas[0].key)

    def ranges(self):
        """The start, the local start and the end of each running replica, the leader first."""
        logs = (replica.log for replica in self.replicas)
        return [(log.start_offset, log.local_start_offset, log.end_offset) for log in logs]

    def until_all_logs_have(self, *, start, local_start, end):
        offsets = (start, local_start, end)
        self.world.overcome(lambda: [] if set(self.ranges()) == {offsets} else [f"{self.ranges()}"])

    def until_in_sync(self, count=None):
        def are_in_sync():
            is_settled = all(
                replica.partition_epoch == self.state.partition_epoch for replica in self.replicas
            )
            serve = all(self.machines[replica.local_id].process.serving for replica in self.replicas)
            serve = serve and not any(isinstance(replica.role, OfflineRole) for replica in self.replicas)
            members = {replica.local_id for replica in self.replicas}
            return is_settled and serve and set(self.state.isr) == members and len(members) == wanted

        wanted = count or len(self.cluster.brokers)
        self.world.until("the replicas are not in sync", are_in_sync)

    def set_store(self, trouble: Trouble | None):
        self.world.stores.faults[:] = [] if trouble is None else [StoreFault(trouble)]

    def stop(self, *brokers):
        for broker_id in brokers:
            self.machines[broker_id].crash(power_lost=False)

    def replace(self, broker):
        self.stop(broker)
        self.machines[broker].replace_disk()
        self.machines[broker].start()
        if len(self.state.replicas) == 1:
            self.accept_loss()
        self.until_in_sync()

    def accept_loss(self):
        """Elect a leader uncleanly, once all brokers are back and the partition waits for a disk."""
        brokers = self.cluster.brokers

        def serve():
            processes = (self.machines[broker].process for broker in brokers)
            return all(process.serving for process in processes)

        self.world.until("the brokers do not serve", serve)
        assert not self.state.has_leader
        request = ElectLeadersRequest(1, [ElectLeadersRequest.TopicPartitions(TOPIC, [0])], 9000)
        self.cluster.do(lambda client: client.call_any(ApiKey.ELECT_LEADERS, request))

    def ask(self, key, *requests):
        async def ask(client):
            await client.metadata([TOPIC])
            return [await client.call(self.state.leader, key, request) for request in requests]

        return self.cluster.do(ask)

    def produce(self, sequences, acks=-1, value=VALUE):
        """Returns the offsets."""
        now_ms = self.machines[1].clock.wall_ms()
        batches = (
            build_batch([(now_ms, None, value)], producer_id=7, producer_epoch=0, base_sequence=sequence)
            for sequence in sequences
        )
        requests = (
            ProduceRequest(None, acks, 9000, [ProducePartition(TOPIC, 0, memoryview(batch))])
            for batch in batches
        )
        results = [response.results[0] for response in self.ask(ApiKey.PRODUCE, *requests)]
        assert not [result for result in results if result.error_code]
        return [result.base_offset for result in results]

    def read(self, start):
        """The offsets that a consumer gets. Raises KafkaError if the consumer would retry."""
        offsets = []
        while start < self.replicas[0].high_watermark:
            wanted = [FetchPartition(TOPIC, 0, -1, start, -1, -1, 1 << 20)]
            (response,) = self.ask(ApiKey.FETCH, FetchRequest(-1, 9000, 1, 1 << 20, 1, 0, -1, wanted, [], ""))
            if (code := response.results[0].error_code) == ErrorCode.KAFKA_STORAGE_ERROR:
                raise KafkaError(ErrorCode(code))
            assert not code, code
            batches = [header for _, header in headers(response.results[0].records.view)]
            offsets += [batch.base_offset for batch in batches if batch.record_count]
            start = batches[-1].next_offset
        return offsets

    def configure(self, **configs):
        kind = IncrementalAlterConfigsRequest.AlterConfigsResource
        changes = [kind.AlterableConfig(name=name, value=value) for name, value in _dotted(configs).items()]
        request = IncrementalAlterConfigsRequest([kind(ConfigResourceType.TOPIC, TOPIC, changes)])
        assert not self.ask(ApiKey.INCREMENTAL_ALTER_CONFIGS, request)[0].responses[0].error_code

    def delete_records(self, offset):
        kind = DeleteRecordsRequest.DeleteRecordsTopic
        request = DeleteRecordsRequest([kind(TOPIC, [kind.DeleteRecordsPartition(0, offset)])], 9000)
        assert self.ask(ApiKey.DELETE_RECORDS, request)[0].topics[0].partitions[0].low_watermark == offset

    def positions(self):
        """The offsets at -2, -4, -5 and -6."""
        kind = ListOffsetsRequest.ListOffsetsTopic
        asked = (
            kind(TOPIC, [kind.ListOffsetsPartition(timestamp=timestamp)]) for timestamp in (-2, -4, -5, -6)
        )
        responses = self.ask(
            ApiKey.LIST_OFFSETS, *(ListOffsetsRequest(topics=[request]) for request in asked)
        )
        found = [response.topics[0].partitions[0] for response in responses]
        assert not [partition for partition in found if partition.error_code]
        return [partition.offset for partition in found]

    def epoch_end(self, epoch):
        kind = OffsetForLeaderEpochRequest.OffsetForLeaderTopic
        request = OffsetForLeaderEpochRequest(
            -1, [kind(TOPIC, [kind.OffsetForLeaderPartition(0, -1, epoch)])]
        )
        return self.ask(ApiKey.OFFSET_FOR_LEADER_EPOCH, request)[0].topics[0].partitions[0].end_offset
