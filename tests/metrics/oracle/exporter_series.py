"""The series of kafka_exporter after the load, without internal topics and the brokers' addresses.

The values are worked out from the exporter's source (kafka_exporter.go at 00498a4a), not recorded. A lag is
the high watermark minus the committed offset. A partition without a commit has -1 for both, which counts in
the sum of the offsets, but not in the sum of the lags.
"""

from tests.metrics.oracle.scrapes import Series, parse

_OF_PARTITION = (
    "leader",
    "leader_is_preferred",
    "replicas",
    "in_sync_replica",
    "under_replicated_partition",
    "oldest_offset",
    "current_offset",
)
_PARTITIONS = {
    ("orders", 0): (1, 1, 2, 2, 0, 0, 15),
    ("orders", 1): (2, 1, 2, 2, 0, 0, 5),
    ("aged", 0): (1, 1, 1, 1, 0, 20, 20),
    ("packed", 0): (2, 1, 1, 1, 0, 0, 5),
}
_OTHERS = """
kafka_brokers 2
kafka_broker_info{id="1"} 1
kafka_broker_info{id="2"} 1
kafka_topic_partitions{topic="orders"} 2
kafka_topic_partitions{topic="aged"} 1
kafka_topic_partitions{topic="packed"} 1
kafka_consumergroup_members{consumergroup="billing"} 1
kafka_consumergroup_members{consumergroup="ahead"} 0
kafka_consumergroup_members{consumergroup="late"} 0
kafka_consumergroup_current_offset{consumergroup="billing",topic="orders",partition="0"} 4
kafka_consumergroup_current_offset{consumergroup="billing",topic="orders",partition="1"} 5
kafka_consumergroup_current_offset{consumergroup="ahead",topic="aged",partition="0"} 99
kafka_consumergroup_current_offset{consumergroup="ahead",topic="orders",partition="0"} 15
kafka_consumergroup_current_offset{consumergroup="ahead",topic="orders",partition="1"} -1
kafka_consumergroup_current_offset{consumergroup="late",topic="aged",partition="0"} 2
kafka_consumergroup_current_offset_sum{consumergroup="billing",topic="orders"} 9
kafka_consumergroup_current_offset_sum{consumergroup="ahead",topic="aged"} 99
kafka_consumergroup_current_offset_sum{consumergroup="ahead",topic="orders"} 14
kafka_consumergroup_current_offset_sum{consumergroup="late",topic="aged"} 2
kafka_consumergroup_lag{consumergroup="billing",topic="orders",partition="0"} 11
kafka_consumergroup_lag{consumergroup="billing",topic="orders",partition="1"} 0
kafka_consumergroup_lag{consumergroup="ahead",topic="aged",partition="0"} -79
kafka_consumergroup_lag{consumergroup="ahead",topic="orders",partition="0"} 0
kafka_consumergroup_lag{consumergroup="ahead",topic="orders",partition="1"} -1
kafka_consumergroup_lag{consumergroup="late",topic="aged",partition="0"} 18
kafka_consumergroup_lag_sum{consumergroup="billing",topic="orders"} 11
kafka_consumergroup_lag_sum{consumergroup="ahead",topic="aged"} -79
kafka_consumergroup_lag_sum{consumergroup="ahead",topic="orders"} 0
kafka_consumergroup_lag_sum{consumergroup="late",topic="aged"} 18
"""
EXPORTER_SERIES = parse(
    _OTHERS
    + "".join(
        f'kafka_topic_partition_{name}{{topic="{topic}",partition="{index}"}} {value}\n'
        for (topic, index), values in _PARTITIONS.items()
        for name, value in zip(_OF_PARTITION, values, strict=True)
    )
)


def of_exporter(series: Series) -> Series:
    """The part of a scrape that should equal EXPORTER_SERIES."""
    return {
        name: {
            frozenset(each for each in labels if each[0] != "address"): values
            for labels, values in series.get(name, {}).items()
            if not dict(labels).get("topic", "").startswith("__")
        }
        for name in EXPORTER_SERIES
    }
