"""`kafka-storage random-uuid` and `kafka-storage format`, for the node that the container describes."""

import argparse
import os
import sys

from cli.configs import report_mistakes
from cli.format import format_directories, parse_credential
from cli.image import first_voters
from cli.image.container import StartRequest, read_container
from cli.image.start import store_first_users
from cli.image.tools.frame import ToolParser
from cli.kafka_data import follows_kafka
from cli.node_files import creating_node_files
from cli.run import check_directories
from kraft.process.complaints import FAILURE, complain
from kraft.process.random_ids import random_id
from kraft.server.config import ConfigError, Setting, build_config
from kraft.server.config.start import identity_exists
from kraft.server.data_directories import FormatError, directories_of


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-storage", "kraft-node format")
    parser.add_argument("command", choices=["random-uuid", "format"])
    parser.add_argument("--config", "-c", metavar="FILE")
    parser.add_argument("--cluster-id", "-t")
    parser.add_argument("--add-scram", "-S", action="append", default=[], metavar="USER")
    parser.add_argument("--ignore-formatted", "-g", action="store_true")
    quorum = parser.add_mutually_exclusive_group()
    quorum.add_argument("--standalone", "-s", action="store_true")
    quorum.add_argument("--initial-controllers", "-I", metavar="ID@HOST:PORT:DIRECTORY,…")
    quorum.add_argument("--no-initial-controllers", "-N", action="store_true")
    parser.add_argument("--release-version", "-r", help="has no effect")
    parser.add_argument("--feature", "-f", action="append", help="has no effect")
    options = parser.read(arguments)
    if options.command == "random-uuid":
        print(random_id())
        return 0
    if not (options.config and options.cluster_id):
        parser.error("format needs --config and --cluster-id")
    if options.release_version or options.feature:
        ignored = "--release-version and --feature are ignored: kraft-node has its own levels"
        print(f"warning: {ignored}. See `kraft features`.", file=sys.stderr)
    try:
        print(*_format(options), sep="\n")
    except ConfigError as error:
        report_mistakes(error)
        return FAILURE
    except (FormatError, ValueError, OSError) as error:
        return complain(str(error))
    return 0


@creating_node_files()
def _format(options: argparse.Namespace) -> list[str]:
    overrides = {"cluster.id": Setting(options.cluster_id, "--cluster-id")}
    if options.initial_controllers:
        overrides |= first_voters.from_flag(options.initial_controllers)
    node = read_container(StartRequest(options.config, overrides), os.environ)
    start = node.start
    if options.ignore_formatted and follows_kafka(start.given, os.environ):
        return ["All of the log directories are already formatted."]
    check_directories(start)
    if options.ignore_formatted and start.has_membership:
        return ["All of the log directories are already formatted."]
    config = build_config(start.given, start.process, start.machine)
    if options.standalone and [voter.node_id for voter in config.cluster.voters] != [config.node_id]:
        raise ConfigError(
            "--standalone: the settings name other controllers. Set KAFKA_CONTROLLER_QUORUM_STANDALONE=true."
        )
    if options.ignore_formatted and all(
        identity_exists(f"{directory}/meta.properties") for directory in directories_of(config)
    ):
        return ["All of the log directories are already formatted."]
    users = [parse_credential(credential) for credential in options.add_scram]
    if not users:
        store_first_users(node, config)
    if options.initial_controllers:
        first_voters.store(config.metadata_dir, options.initial_controllers)
    return format_directories(config, users, ignore_formatted=options.ignore_formatted)
