"""The requests that a fault aims at, and the input that keeps them coming."""

from uuid import uuid4

from cli.chaos_app.feed import BURST, Feed
from cli.chaos_app.traffic import InstanceTraffic, Moment, PartitionName, Timeline, Traffic
from kafkawire.protocol.cluster.metadata import MetadataResponse
from kafkawire.protocol.groups.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from kafkawire.protocol.records.fetch import FetchRequest
from kafkawire.protocol.transactions.end_txn import EndTxnRequest, EndTxnResponse
from kafkawire.protocol.transactions.txn_offset_commit import TxnOffsetCommitRequest
from kraft.admin.operations.records.producing import RecordDraft

ORDERS = PartitionName("orders", 0)


def offset_commit(offset, topic="orders"):
    topic_class = OffsetCommitRequest.OffsetCommitRequestTopic
    return OffsetCommitRequest(
        topics=[topic_class(topic, None, [topic_class.OffsetCommitRequestPartition(0, offset)])]
    )


def fetch(offset, topic="orders", topic_id=None):
    partition = FetchRequest.FetchTopic.FetchPartition(0, fetch_offset=offset)
    return FetchRequest(topics=[FetchRequest.FetchTopic(topic, topic_id, [partition])])


def start():
    return Traffic(frozenset({"orders"})), InstanceTraffic(1)


def test_only_a_commit_that_advances_in_the_input_is_a_target():
    traffic, instance = start()
    assert traffic.see_request(instance, offset_commit(0), 0.0) is None
    assert traffic.see_request(instance, offset_commit(5, "repartitioned"), 0.0) is None
    commit = traffic.see_request(instance, offset_commit(5), 0.0)
    assert commit.offsets == {ORDERS: 5}
    assert not traffic.has_committed({ORDERS: 5})
    traffic.see_response(instance, commit, OffsetCommitResponse(), 0.0)
    assert traffic.has_committed({ORDERS: 5})
    assert traffic.see_request(instance, offset_commit(5), 0.0) is None


def test_offsets_in_a_transaction_are_committed_by_its_end():
    traffic, instance = start()
    topic_class = TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic
    topic = topic_class("orders", None, [topic_class.TxnOffsetCommitRequestPartition(0, 7)])
    offsets = TxnOffsetCommitRequest("billing", topics=[topic])
    commit = EndTxnRequest("billing", committed=True)

    assert traffic.see_request(instance, offsets, 0.0) is None
    assert traffic.see_request(instance, EndTxnRequest("billing", committed=False), 0.0) is None
    assert traffic.see_request(instance, commit, 0.0) is None

    traffic.see_request(instance, offsets, 0.0)
    end = traffic.see_request(instance, commit, 0.0)
    traffic.see_response(instance, end, EndTxnResponse(error_code=90), 0.0)
    assert traffic.committed == {}
    traffic.see_response(instance, end, EndTxnResponse(), 0.0)
    assert traffic.committed == {ORDERS: 7}


def test_fetches_tell_the_position_and_the_delay_of_commits():
    traffic, instance = start()
    topic_id = uuid4()
    metadata = MetadataResponse(
        topics=[MetadataResponse.MetadataResponseTopic(name="orders", topic_id=topic_id)]
    )
    traffic.see_response(instance, None, metadata, 0.0)
    traffic.see_request(instance, fetch(0, "", topic_id), 1.0)
    traffic.see_request(instance, fetch(6, "", topic_id), 2.0)
    traffic.see_request(instance, fetch(6, "", topic_id), 3.0)
    assert (instance.positions, traffic.last_progress) == ({ORDERS: 6}, 2.0)
    traffic.see_response(
        instance, traffic.see_request(instance, offset_commit(6), 7.0), OffsetCommitResponse(), 7.0
    )
    assert traffic.commit_delay == 5.0


def test_a_start_beyond_the_beginning_is_a_skip_only_without_a_commit():
    traffic, instance = start()
    traffic.see_request(instance, fetch(6), 0.0)
    assert traffic.has_skipped

    traffic, instance = start()
    traffic.see_request(instance, offset_commit(6), 0.0)
    traffic.see_request(InstanceTraffic(2), fetch(6), 0.0)
    assert not traffic.has_skipped


def test_a_timeline_keeps_the_moments_around_the_fault():
    timeline = Timeline()
    for second in range(100):
        timeline.add(Moment(second, 1, "Produce"))
        if second >= 50:
            timeline.mark_fault()
    assert [moment.seconds for moment in timeline.moments] == list(range(46, 56))


def test_each_partition_keeps_its_order_and_a_last_record_for_the_end():
    sizes = {PartitionName("orders", 0): 20, PartitionName("orders", 1): 3, PartitionName("orders", 2): 0}
    feed = Feed(
        {
            partition: [RecordDraft(bytes([offset]), partition=partition.number) for offset in range(size)]
            for partition, size in sizes.items()
        }
    )
    sent = feed.burst()
    assert (len(sent), len(feed.ends)) == (BURST, 2)
    sent += feed.body()
    assert (feed.bursts_left, sorted(feed.ends.values())) == (0, [2, 19])
    sent += feed.rest()
    for partition, size in sizes.items():
        values = [record.draft.value[0] for record in sent if record.draft.partition == partition.number]
        assert values == list(range(size))
