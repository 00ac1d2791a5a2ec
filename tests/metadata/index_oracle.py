"""Compares the index of an image with a search of all its partitions."""

from metadata.topic_index import BrokerLoad, Trait, WithElr

BROKERS = range(12)
SELECTED_BY = {
    Trait.LEADERLESS: lambda each: not each.has_leader,
    Trait.PREFERRED_FOLLOWS: lambda each: each.leader != each.replicas[0] and each.replicas[0] in each.isr,
    Trait.REASSIGNING: lambda each: each.adding or each.removing,
    Trait.HAS_OFFLINE_REPLICA: lambda each: each.offline,
    **{
        WithElr(size): lambda each, size=size: (each.elr or each.unclean_elr) and len(each.isr) == size
        for size in range(3)
    },
    **{broker: lambda each, broker=broker: broker in each.replicas for broker in BROKERS},
}


def check_index(topics):
    entries = list(topics.partitions())
    partitions = [entry.partition for entry in entries]
    for label, selects in SELECTED_BY.items():
        expected = {(topic.name, number) for topic, number, each in entries if selects(each)}
        listed = [(topic.name, number) for topic, number, _ in topics.partitions_of(label)]
        assert sorted(listed) == sorted(expected), label
        assert topics.has(label) == bool(expected)
    for broker in {broker for each in partitions for broker in each.replicas} | {0, 1}:
        assert topics.load_of(broker) == BrokerLoad(
            sum(broker in each.replicas for each in partitions),
            sum(broker == each.leader for each in partitions),
            sum(broker == each.replicas[0] for each in partitions),
            sum(broker in each.isr for each in partitions),
            sum(broker in each.elr for each in partitions),
        )
    assert topics.partition_count == len(partitions)
    assert topics.leaderless_count == sum(not each.has_leader for each in partitions)
    assert topics.most_replicas == max((len(each.replicas) for each in partitions), default=0)
    assert {topic.name for topic, _ in topics.restored()} == {each.name for each in topics if each.restored}
    assert topics.fewest_replicas == min((len(each.replicas) for each in partitions), default=0)
    growing = {topic.name for topic, _ in topics.under(Trait.GROWING)}
    assert growing == {topic.name for topic in topics if topic.is_growing}
    unsettled = {topic.name for topic, _ in topics.under(Trait.MIN_ISR_UNSETTLED)}
    assert unsettled == {topic.name for topic in topics if topic.min_isr_may_rise or topic.min_isr_may_fall}
    mirrored = {topic.name for topic, _ in topics.under(Trait.MIRRORED)}
    assert mirrored == {each.name for each in topics if each.mirrored}
