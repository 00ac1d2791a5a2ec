"""Fits the plan of `dev` to a `--data-dir` that is a log directory of Apache Kafka."""

from msgspec.structs import replace

from cli.kafka_data import has_kafka_logs, with_kafkas_node_id
from kraft.launch.local_cluster import ClusterPlan
from kraft.server.config import ConfigError, Setting
from kraft.server.config.taken_over import DEV_FOLDER, is_taken_over


def with_kafkas_data(plan: ClusterPlan, *, is_asked: bool) -> ClusterPlan | None:
    """The plan with Kafka's node id, and with a folder for dev's own files. None for any other directory.

    Raises ConfigError.
    """
    directory = str(plan.directory)
    if not is_taken_over(directory):
        if is_asked and not has_kafka_logs(directory):
            raise ConfigError(
                "--take-over: found no data of Apache Kafka. Pass its log directory as --data-dir."
            )
        if not has_kafka_logs(directory):
            return None
        if not is_asked:
            raise ConfigError(
                f"{directory}: holds the data of Apache Kafka. To start on that data, stop Kafka, and add "
                "--take-over. Otherwise choose another --data-dir."
            )
    if len(plan.nodes) > 1:
        raise ConfigError(
            f"{directory}: holds the data of one node. Leave out --brokers and --controllers. "
            "Several nodes take over with `kraft-node run`."
        )
    node_id = with_kafkas_node_id({"log.dirs": Setting(directory, "--data-dir")}, {}).get("node.id")
    node = plan.nodes[0] if node_id is None else replace(plan.nodes[0], node_id=int(node_id.text))
    return replace(plan, nodes=(node,), directory=plan.directory / DEV_FOLDER, kafka_directory=plan.directory)
