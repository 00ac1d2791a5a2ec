"""`kafka-leader-election`: preferred and unclean elections."""

import argparse

from cli.image.tools.frame import ToolParser, run_connected
from cli.image.tools.partition_files import ListedPartition, read_partitions
from kraft.admin.operations.cluster.elections import (
    ElectionPlan,
    PlannedElection,
    apply_elections,
    plan_elections,
)
from kraft.admin.operations.target import Target
from kraft.process.complaints import FAILURE


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-leader-election", "kraft elect")
    parser.add_connection("--admin.config")
    parser.add_argument("--election-type", required=True, type=str.upper, choices=["PREFERRED", "UNCLEAN"])
    parser.add_switches("all-topic-partitions")
    parser.add_argument("--path-to-json-file", metavar="FILE")
    parser.add_argument("--topic")
    parser.add_argument("--partition", type=int)
    options = parser.read(arguments)
    parser.one_of(options, ("topic", "all-topic-partitions", "path-to-json-file"), "of")
    if (options.topic is None) != (options.partition is None):
        parser.error("--topic and --partition need each other")
    return run_connected(options, lambda target: _elect(target, options))


async def _elect(target: Target, options: argparse.Namespace) -> int:
    kind = options.election_type
    unclean = options.election_type == "UNCLEAN"
    named = [] if options.topic is None else [ListedPartition(options.topic, options.partition)]
    if options.path_to_json_file:
        named = read_partitions(options.path_to_json_file, ListedPartition)
    planned: list[PlannedElection] = []
    if options.all_topic_partitions:
        planned += (await plan_elections(target, unclean=unclean)).elections
    for listed in named:
        planned += (
            await plan_elections(target, [listed.topic], [listed.partition], unclean=unclean)
        ).elections
    held = (await apply_elections(target, ElectionPlan(unclean, tuple(planned)))).elections
    obstacles = {f"{election.topic}-{election.partition}": election.obstacle for election in held}
    if elected := [name for name in obstacles if obstacles[name] is None]:
        print(f"Successfully completed leader election ({kind}) for partitions {', '.join(elected)}")
    if kept := [name for listed in named if (name := f"{listed.topic}-{listed.partition}") not in obstacles]:
        print(f"Valid replica already elected for partitions {', '.join(kept)}")
    for name, obstacle in obstacles.items():
        if obstacle:
            print(f"Error completing leader election ({kind}) for partition: {name}: {obstacle}")
    return FAILURE if any(obstacles.values()) else 0
