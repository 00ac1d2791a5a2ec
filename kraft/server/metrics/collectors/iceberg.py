"""Collects the state of Iceberg tables. A cluster without tables has no such series."""

from kraft.server.broker.broker import BrokerServer
from kraft.server.metrics.catalogue import IcebergMetrics
from kraft.server.metrics.exposition import Exposition


async def collect_iceberg(broker: BrokerServer, out: Exposition) -> None:
    """Add the lag of the led partitions, and the figures of the tables that this broker writes."""
    if (service := broker.context.iceberg.loaded) is None:
        return
    async for tables in out.chunks([table for table in service.tables.by_id.values() if table.is_enabled]):
        for table in tables:
            topic = table.topic
            record = table.record
            own_id = broker.context.node_id
            led = (index for index, partition in enumerate(topic.partitions) if partition.leader == own_id)
            replicas = [it for index in led if (it := broker.replicas.by_key((topic.topic_id.bytes, index)))]
            lags = (
                replica.high_watermark - max(replica.log.start_offset, table.next_offset(replica.key[1]))
                for replica in replicas
            )
            if replicas:
                out.add(IcebergMetrics.LAG, sum(max(0, lag) for lag in lags), topic.name)
            if record is None or table.writer_id != own_id:
                continue
            out.add(IcebergMetrics.FAILING, int(service.own_problem(table) is not None), topic.name)
            out.add(IcebergMetrics.CURRENT_TIME, record.current_ms / 1000, topic.name)
            out.add(IcebergMetrics.ROWS, record.rows, topic.name)
            out.add(IcebergMetrics.SIZE, record.size, topic.name)
            out.add(IcebergMetrics.BAD_RECORDS, record.bad_records, topic.name)
            out.add(IcebergMetrics.GAP_TIME, record.gap_ms / 1000, topic.name)
