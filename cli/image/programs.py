"""Runs the program that the launcher was called as. Imports are late, since health checks run often."""

import os
import shutil
import signal
import sys
from collections.abc import Sequence
from importlib import import_module
from typing import Final

from cli.image.init_process import fork_below_init
from kraft.process.complaints import complain
from kraft.system import posix
from kraft.system.signals import exit_on_sigterm_as_pid_1, exit_on_stop_signals

ENTRY_POINT: Final = "kraft-entrypoint"
PYTHON_OPTION: Final = "-PXkafka.Kafka"
"""`-P`, and a name that Python ignores. Health checks look for Kafka's main class among the processes."""
TOOLS: Final = {
    "kafka-acls": "acls",
    "kafka-broker-api-versions": "api_versions",
    "kafka-cluster": "cluster",
    "kafka-configs": "configs",
    "kafka-console-consumer": "console_consumer",
    "kafka-console-producer": "console_producer",
    "kafka-consumer-groups": "consumer_groups",
    "kafka-delete-records": "delete_records",
    "kafka-features": "features",
    "kafka-get-offsets": "get_offsets",
    "kafka-groups": "groups",
    "kafka-leader-election": "leader_election",
    "kafka-log-dirs": "log_dirs",
    "kafka-metadata-quorum": "metadata_quorum",
    "kafka-run-class": "run_class",
    "kafka-server-start": "server_start",
    "kafka-server-stop": "server_stop",
    "kafka-storage": "storage",
    "kafka-topics": "topics",
    "cub": "cub",
    "dub": "dub",
    "ub": "dub",
    "nc": "netcat",
    "kraft-ready": "ready",
}
"""The module in `cli.image.tools` of each program."""
REPLACED_TOOLS: Final = {
    "kafka-client-metrics": "kafka-configs --entity-type client-metrics",
    "kafka-console-share-consumer": "kraft queues",
    "kafka-consumer-perf-test": "kraft bench",
    "kafka-delegation-tokens": "kraft users",
    "kafka-dump-log": "kraft consume",
    "kafka-e2e-latency": "kraft bench",
    "kafka-jmx": "curl HOST:9093/metrics",
    "kafka-metadata-shell": "kraft export",
    "kafka-mirror-maker": "kraft mirrors",
    "kafka-producer-perf-test": "kraft bench",
    "kafka-reassign-partitions": "kraft reassign",
    "kafka-replica-verification": "kraft doctor",
    "kafka-share-consumer-perf-test": "kraft bench",
    "kafka-share-groups": "kraft queues",
    "kafka-streams-application-reset": "kraft groups",
    "kafka-streams-groups": "kraft groups",
    "kafka-transactions": "kraft transactions",
    "kafka-verifiable-consumer": "kraft consume",
    "kafka-verifiable-producer": "kraft produce",
    "kafka-verifiable-share-consumer": "kraft queues",
    "connect-mirror-maker": "kraft mirrors",
}
"""Kafka's other tools, with the command that does their work."""
JAVA_PROGRAMS: Final = ("connect-distributed", "connect-standalone", "connect-plugin-path", "zookeeper-shell")
ZOOKEEPER: Final = "zookeeper-server-start"
OWN_COMMANDS: Final = ("kraft", "kraft-node")
"""These names lead through the launcher too, so that they run as the owner of the node's files."""
_WITHOUT_FILES: Final = ("nc", "kraft-ready")


def main(argv: Sequence[str]) -> int:
    """Run the program `argv[0]`; returns the exit status."""
    name = _name_of(argv[0])
    arguments = list(argv[1:])
    if name not in _WITHOUT_FILES:
        from cli.image.users import become_owner

        become_owner([sys.executable, PYTHON_OPTION, *argv])
    is_node = runs_node(name, arguments)
    if is_node:
        exit_on_stop_signals()
    else:
        exit_on_sigterm_as_pid_1()
    posix.signal.pthread_sigmask(posix.signal.SIG_UNBLOCK, {signal.SIGTERM})  # see the launcher in `layout`
    if is_node:
        fork_below_init()
    if name in TOOLS:
        return int(import_module(f"cli.image.tools.{TOOLS[name]}").main(arguments))
    if name in REPLACED_TOOLS:
        return complain(f"{name} is not in this image", advice=f"Use `{REPLACED_TOOLS[name]}`.")
    if name == ZOOKEEPER:
        return complain("ZooKeeper is not in this image", advice="kraft-node does not need it.")
    if name in JAVA_PROGRAMS:
        return complain(f"{name} is not in this image", advice="Keep Kafka's image for this service.")
    if name in OWN_COMMANDS:
        return _replace_process([name, *arguments])
    if name.endswith("entrypoint") and arguments:
        return _replace_process(command_of(arguments))
    from cli.image.start import run_start_script

    return run_start_script(arguments, keeps_cluster_id=name == "launch")


def runs_node(program: str, arguments: Sequence[str]) -> bool:
    """Whether the launcher runs a node when it is called as `program`."""
    name = _name_of(program)
    if name in OWN_COMMANDS or (name.endswith("entrypoint") and arguments):
        return list(arguments[:1]) == ["run"]
    return name == "kafka-server-start" or name not in {*TOOLS, *REPLACED_TOOLS, *JAVA_PROGRAMS, ZOOKEEPER}


def _name_of(program: str) -> str:
    return os.path.basename(program).removesuffix(".sh")


def command_of(arguments: list[str]) -> list[str]:
    """The command line for a container's arguments: a command of `kraft-node`, or any other program.

    `groups`, `users` and `diff` are both. They stay commands of `kraft-node`.
    """
    from cli.commands import NOUNS

    first = arguments[0]
    is_program = os.sep in first or (first not in {"run", *NOUNS} and shutil.which(first))
    return arguments if is_program else ["kraft-node", *arguments]


def _replace_process(command: list[str]) -> int:
    # Python ignores these signals, and a program would inherit that.
    for number in (posix.signal.SIGPIPE, posix.signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    is_own = command[0] in OWN_COMMANDS
    program = os.path.join(os.path.dirname(sys.executable), command[0]) if is_own else command[0]
    fork_below_init()  # as process 1, the program would not get a SIGTERM for which it has no handler
    try:
        os.execvp(program, command)
    except OSError as error:
        status = 127 if isinstance(error, FileNotFoundError) else 126
        return complain(f"cannot run {command[0]}: {error.strerror}", status)
