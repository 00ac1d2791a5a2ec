"""`kraft-node run`: gather the configuration from its three sources and run one node."""

import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import msgspec

from cli.configs import report_mistakes, with_defaults_of_image
from cli.default_directory import with_default_directory
from cli.kafka_data import (
    after_takeover,
    as_in_kafkas_place,
    follows_kafka,
    refuse_kafka_data,
    with_kafkas_node_id,
)
from cli.node_files import creating_node_files
from cli.node_import import import_node
from kraft.process.complaints import complain
from kraft.process.events import LogFormat
from kraft.server.config import ConfigError, NodeConfig, ProcessConfig, Setting, build_config
from kraft.server.config.build import directories_in
from kraft.server.config.machine import MachineDefaults, user_secret
from kraft.server.config.sources import IMAGE_ROOT, collect_settings
from kraft.server.config.start import Start, StartFlags
from kraft.server.config.taken_over import own_directory
from kraft.server.data_directories import FormatError, deriving_cluster_id
from kraft.server.joining.errors import JoinError
from kraft.system.parent_exit import die_with_parent
from metadata.configs.join_keys import JOINING
from metadata.configs.restore_keys import RESTORE_POINT, RESTORE_URL
from metadata.configs.takeover_keys import TAKE_OVER

KEYS: Final = {
    "--role": "process.roles",
    "--node-id": "node.id",
    "--listeners": "listeners",
    "--advertised-listeners": "advertised.listeners",
    "--controller-quorum-voters": "controller.quorum.voters",
    "--node-listener": "node.listener",
    "--log-dirs": "log.dirs",
    "--restore": RESTORE_URL,
    "--at": RESTORE_POINT,
    "--take-over": TAKE_OVER,
}
"""The flags that stand for a key of the configuration."""


class RunOptions(msgspec.Struct, frozen=True):
    """The command line of `run`. `flags` maps a config key to its flag and value."""

    config: Path | None
    flags: Mapping[str, tuple[str, str | None]]
    assignments: tuple[str, ...]
    log_format: str
    ready_fd: int | None
    parent_pid: int | None
    start: StartFlags = StartFlags()
    processes: str = "1"


def gather_config(options: RunOptions, environment: Mapping[str, str]) -> NodeConfig:
    """The node's configuration: membership < file < environment < `--set` < flags. Raises ConfigError."""
    start = read_start(options, environment)
    if follows_kafka(start.given, environment):
        start = as_in_kafkas_place(start)
    if start.has_membership:
        from kraft.server.joining.entry import stored_config

        try:
            return stored_config(start) or _plain_config(start)
        except JoinError as error:
            raise ConfigError(str(error)) from None
    return _plain_config(start)


def read_start(options: RunOptions, environment: Mapping[str, str]) -> Start:
    """Collect the settings of all sources. Raises ConfigError."""
    path = None if options.config is None else str(options.config)
    given = collect_settings(path, environment, options.assignments)
    given |= {key: Setting(text, flag) for key, (flag, text) in options.flags.items() if text is not None}
    process = ProcessConfig(LogFormat(options.log_format), options.ready_fd, environment.get("NOTIFY_SOCKET"))
    return start_of(given, options.start, process, environment)


def start_of(
    given: Mapping[str, Setting], flags: StartFlags, process: ProcessConfig, environment: Mapping[str, str]
) -> Start:
    """Add the defaults of the machine and of the image to the user's settings. Raises ConfigError."""
    given = with_defaults_of_image(given, environment)
    machine = MachineDefaults(local_secret=lambda: user_secret(environment), environment=environment)
    if follows_kafka(given, environment):
        given = with_kafkas_node_id(given, environment)
    log_dirs, directory = directories_in(given, environment)
    start = Start(
        flags, given, tuple(map(own_directory, log_dirs)), own_directory(directory), process, machine
    )
    return with_default_directory(start)


def check_directories(start: Start) -> None:
    """Refuse directories that the node must not or cannot use. Raises ConfigError, FormatError."""
    refuse_kafka_data((start.directory, *start.log_dirs))
    if IMAGE_ROOT in start.machine.environment:
        from cli.image.directories import check_writable

        check_writable(start.directory)


def _plain_config(start: Start) -> NodeConfig:
    if start.flags != StartFlags():
        raise ConfigError("--secure, --host and --port need --init or --join. Add one of the two.")
    return build_config(start.given, start.process, start.machine)


def _may_be_member(start: Start) -> bool:
    is_declared = any(key.name in start.given for key in JOINING)
    return start.flags.init or start.has_token or start.may_have_membership or is_declared


def _member_config(start: Start, check: Callable[[NodeConfig], object] | None = None) -> NodeConfig | None:
    """Found or join a cluster if the user asks for that. None for a node that is no member."""
    if not _may_be_member(start):
        return None
    import_node()
    from kraft.server.joining.entry import enter

    return enter(start, check)


def node_config(start: Start) -> NodeConfig:
    """The configuration, after founding or joining. Raises ConfigError, JoinError, FormatError."""
    if follows_kafka(start.given, start.machine.environment):
        start = after_takeover(start)
    check_directories(start)
    if IMAGE_ROOT not in start.machine.environment:
        return _config_of(start)
    from cli.image.directories import directory_warnings, disposable_directories

    warnings = directory_warnings(start)
    config = _config_of(start)
    return msgspec.structs.replace(
        config,
        warnings=(*config.warnings, *warnings),
        disposable_log_dirs=disposable_directories(config.log_dirs, start.machine.environment),
    )


def _config_of(start: Start) -> NodeConfig:
    if (
        RESTORE_URL in start.given
        and start.given[RESTORE_URL].origin == "--restore"
        and not start.text(RESTORE_URL)
    ):
        raise start.mistake(RESTORE_URL, "is empty. Give the URL of the backup")
    if not start.text(RESTORE_URL) and start.text(RESTORE_POINT):
        raise start.mistake(RESTORE_POINT, "needs a backup to restore. Add --restore")
    if not start.text(RESTORE_URL):
        return _member_config(start) or _plain_config(start)
    if start.text("process.roles") == "controller" and not _may_be_member(start):
        return _controller_beside_restore(start)
    import_node()
    from cli.restore import RestoreStart

    restore = RestoreStart(start)
    return restore.applied_to(_member_config(start, restore.check) or _plain_config(start))


def _controller_beside_restore(start: Start) -> NodeConfig:
    """Only a member passes a restore on to its brokers. A file with `restore.url` may be shared with them."""
    reason = "a controller without --init or --join restores nothing"
    if start.given[RESTORE_URL].origin == "--restore":
        raise start.mistake(RESTORE_URL, f"{reason}. Pass --restore to the brokers instead")
    config = _plain_config(start)
    warning = f"{RESTORE_URL}: {reason}. Set it only on the brokers."
    return msgspec.structs.replace(config, warnings=(*config.warnings, warning))


def _with_processes(start: Start, wanted: str) -> Start:
    """Apply `--processes`. Raises ConfigError."""
    if wanted == "1" and not start.has_process_folders:
        return start
    from kraft.server.processes.count import process_count

    process = msgspec.structs.replace(start.process, processes=process_count(start, wanted))
    return msgspec.structs.replace(start, process=process)


def run_node(options: RunOptions) -> int:
    """Run the node; returns the exit status of the process."""
    if options.parent_pid is not None:
        die_with_parent(options.parent_pid)
    return run_configured(
        lambda: node_config(_with_processes(read_start(options, os.environ), options.processes))
    )


@creating_node_files()
def run_configured(configure: Callable[[], NodeConfig]) -> int:
    """Run the node that `configure` returns, or report its error; returns the exit status."""
    try:
        config = configure()
        with deriving_cluster_id(config):
            main = import_node()
        return main(config)
    except ConfigError as error:
        return report_mistakes(error)
    except (FormatError, JoinError) as error:
        return complain(str(error))
