"""`kafka-server-start [-daemon] FILE [--override KEY=VALUE]`."""

import argparse
import os
from pathlib import Path
from typing import Final

from cli.configs import report_mistakes
from cli.image.container import StartRequest
from cli.image.start import run_container
from kraft.process.complaints import complain
from kraft.server.config import ConfigError
from kraft.server.config.sources import IMAGE_ROOT, from_assignments
from kraft.system import posix
from kraft.system.signals import exit_on_stop_signals

_LOG: Final = "opt/kafka/logs/kafkaServer.out"


def main(arguments: list[str]) -> int:
    """Run the node; returns the exit status."""
    exit_on_stop_signals()
    parser = argparse.ArgumentParser("kafka-server-start")
    parser.add_argument("-daemon", action="store_true", help=f"run in the background, and log to /{_LOG}")
    parser.add_argument("file")
    parser.add_argument("--override", action="append", default=[], metavar="KEY=VALUE")
    options, unknown = parser.parse_known_args(arguments)
    if unknown:
        return complain("kafka-server-start takes only a file and --override", advice="Use `kraft-node run`.")
    try:
        overrides = from_assignments(options.override, "--override")
    except ConfigError as error:
        return report_mistakes(error)
    if options.daemon:
        try:
            _detach(Path(os.environ.get(IMAGE_ROOT, "/"), _LOG))
        except OSError as error:
            return complain(f"cannot write to /{_LOG}: {error.strerror}", advice="Leave out -daemon.")
    return run_container(StartRequest(options.file, overrides, keeps_cluster_id=True))


def _detach(log: Path) -> None:
    """End this process, and return in a child that has its own session and writes to `log`."""
    with log.open("ab") as output, open(os.devnull, "rb") as nothing:
        if posix.os.fork():
            os._exit(0)
        posix.os.setsid()
        for stream, file in enumerate((nothing, output, output)):
            os.dup2(file.fileno(), stream)
