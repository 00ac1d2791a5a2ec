"""`kafka-server-start FILE [--override KEY=VALUE]`."""

from __future__ import annotations

import argparse

from cli.configs import report_mistakes
from cli.image.container import StartRequest
from cli.image.start import run_container
from kraft.process.complaints import complain
from kraft.server.config import ConfigError
from kraft.server.config.sources import from_assignments
from kraft.system.signals import exit_on_stop_signals


def main(arguments: list[str]) -> int:
    """Run the node; returns the exit status."""
    exit_on_stop_signals()
    parser = argparse.ArgumentParser("kafka-server-start")
    parser.add_argument("file")
    parser.add_argument("--override", action="append", default=[], metavar="KEY=VALUE")
    options, unknown = parser.parse_known_args(arguments)
    if unknown:
        return complain("kafka-server-start takes only a file and --override", advice="Use `kraft-node run`.")
    try:
        overrides = from_assignments(options.override, "--override")
    except ConfigError as error:
        return report_mistakes(error)
    return run_container(StartRequest(options.file, overrides, keeps_cluster_id=True))
