"""`kafka-log-dirs --describe`: the sizes of the replicas in each directory, as JSON."""

import json
from collections.abc import Collection

from cli.image.tools.frame import ToolParser, run_connected
from cli.image.tools.get_offsets import numbers
from kafkawire.protocol.topics.describe_log_dirs import DescribeLogDirsResponse
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.sizes import ask_log_dirs


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-log-dirs", "kraft log-dirs")
    parser.add_connection()
    parser.add_switches("describe")
    parser.add_argument("--topic-list", default="", metavar="A,B")
    parser.add_argument("--broker-list", type=numbers, metavar="1,2")
    options = parser.read(arguments)
    parser.one_of(options, ("describe",))
    topics = {topic for topic in options.topic_list.split(",") if topic}

    async def work(target: Target) -> None:
        await fetch_topics(target, ())
        ids = sorted(options.broker_list or target.cluster.brokers)
        print("Querying brokers for log directories information")
        asked = await ask_log_dirs(target)
        brokers = []
        for broker_id in ids:
            if broker_id not in asked.responses:
                raise asked.failures.get(broker_id) or invalid(
                    f"broker {broker_id} of --broker-list does not exist"
                )
            directories = [_directory(result, topics) for result in asked.responses[broker_id].results]
            brokers.append({"broker": broker_id, "logDirs": directories})
        print(f"Received log directory information from brokers {','.join(map(str, ids))}")
        print(json.dumps({"brokers": brokers, "version": 1}, separators=(",", ":")))

    return run_connected(options, work)


def _directory(result: DescribeLogDirsResponse.DescribeLogDirsResult, topics: Collection[str]) -> object:
    partitions = [
        {
            "partition": f"{topic.name}-{partition.partition_index}",
            "size": partition.partition_size,
            "offsetLag": partition.offset_lag,
            "isFuture": partition.is_future_key,
        }
        for topic in result.topics
        if not topics or topic.name in topics
        for partition in topic.partitions
    ]
    error = "org.apache.kafka.common.errors.KafkaStorageException" if result.error_code else None
    return {"partitions": partitions, "error": error, "logDir": result.log_dir}
