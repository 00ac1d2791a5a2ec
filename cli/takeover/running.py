"""Runs the verbs of `kraft-node takeover`. Each function returns the exit status."""

import contextlib
import os
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from cli.configs import report_mistakes
from cli.frame.changes import DECLINED, NOT_AGREED, NOT_AGREED_ADVICE, ChangeMode
from cli.kafka_data import ZOOKEEPER, config_before_takeover, follows_kafka, named_directories
from cli.node_files import creating_node_files
from cli.run import RunOptions, read_start
from cli.takeover.report import discard_lines, dry_run_lines, release_lines
from cli.terminal.streams import current_terminal
from kraft.admin.operations.units import format_size
from kraft.process.complaints import complain
from kraft.server.config import ConfigError, Setting
from kraft.server.config.sources import IMAGE_ROOT, from_assignments
from kraft.server.config.start import Start
from kraft.server.config.taken_over import OWN_FOLDER, is_taken_over
from kraft.server.data_directories import FormatError, locked_directories
from kraft.server.takeover import way_back
from kraft.server.takeover.building import exclusively, finish_renames
from kraft.server.takeover.directories import explaining_failures, lock_out_kafka
from kraft.server.takeover.fingerprints import read_record, size_of_segments
from kraft.server.takeover.model import TakeoverError
from kraft.server.takeover.only_copies import only_copies
from kraft.server.takeover.start import dry_run
from kraft.system import CAN_FORK
from metadata.configs.takeover_keys import TAKE_OVER


class NodeFlags(NamedTuple):
    """The flags that name a node's configuration."""

    config: Path | None
    log_dirs: str | None
    assignments: tuple[str, ...]


def run_check(flags: NodeFlags) -> int:
    """Print the dry run."""
    return _reporting(flags, _check)


def run_release(flags: NodeFlags, mode: ChangeMode) -> int:
    """Remove Kafka's files, unless the mode is a preview."""
    return _reporting(flags, partial(_release, mode))


def run_discard(flags: NodeFlags, mode: ChangeMode) -> int:
    """Remove the node's files, unless the mode is a preview."""
    return _reporting(flags, partial(_discard, mode))


@creating_node_files()
def _reporting(flags: NodeFlags, run: Callable[[Start, Sequence[Path]], int]) -> int:
    if not CAN_FORK:
        return complain("a takeover does not run on Windows", advice="Use Linux, for example in WSL.")
    try:
        start = _start_of(flags)
        with explaining_failures():
            return run(start, [Path(directory) for directory in named_directories(start.given, os.environ)])
    except ConfigError as error:
        return report_mistakes(error)
    except (FormatError, TakeoverError) as error:
        return complain(str(error))


def _start_of(flags: NodeFlags) -> Start:
    """The node's settings with the request for a takeover. In the image, as its entry point reads them."""
    keys = {TAKE_OVER: ("takeover", "true"), "log.dirs": ("--log-dirs", flags.log_dirs)}
    if IMAGE_ROOT not in os.environ or flags.config is not None:
        return read_start(RunOptions(flags.config, keys, flags.assignments, "human", None, None), os.environ)
    from cli.image.container import StartRequest, read_container

    given = {key: Setting(text, flag) for key, (flag, text) in keys.items() if text is not None}
    request = StartRequest(overrides=from_assignments(flags.assignments) | given)
    return read_container(request, os.environ).start


def _check(start: Start, directories: Sequence[Path]) -> int:
    if taken := _taken_over(directories):
        raise TakeoverError(f"{taken[0]}: is already taken over. See `kraft-node takeover --help`.")
    if not follows_kafka(start.given, os.environ):
        raise TakeoverError(f"{start.directory}: has a node's own data, and not Kafka's. Correct log.dirs.")
    current_terminal().show(dry_run_lines(dry_run(config_before_takeover(start), start.text(ZOOKEEPER))))
    return 0


def _taken_over(directories: Sequence[Path]) -> list[Path]:
    return [directory for directory in directories if is_taken_over(str(directory))]


def _require_takeover(directories: Sequence[Path]) -> None:
    if not _taken_over(directories):
        raise TakeoverError(f"{directories[0]}: was not taken over. Pass the node's --config or --log-dirs.")
    for directory in _taken_over(directories):
        lock_out_kafka(directory, create=False)


def _release(mode: ChangeMode, _: Start, directories: Sequence[Path]) -> int:
    _require_takeover(directories)
    terminal = current_terminal()
    records = {
        directory: record for directory in directories if (record := read_record(directory / OWN_FOLDER))
    }
    if not records:
        terminal.show(["Kafka's files are already released."])
        return 0
    changed = [
        directory for directory, record in records.items() if way_back.has_kafka_run(directory, record)
    ]
    for directory in changed:
        list(way_back.grown_segments(directory, records[directory]))  # refuses before any change
    lines = [
        f"Kafka's files in {directory}: {format_size(size_of_segments(directory))} of records"
        for directory in records
    ]
    lines += [
        f"Kafka has run on {directory} since the takeover. What it has written is lost."
        for directory in changed
    ]
    terminal.show([*lines, *release_lines(only_copies(directories, records.values(), of_kafka=True))])
    if (status := _status_without_change(mode, "remove Kafka's files for good")) is not None:
        return status
    with (
        exclusively(list(records)),
        locked_directories([f"{directory}/{OWN_FOLDER}" for directory in changed]),
    ):
        finish_renames(directories)
        for directory in directories:
            if (record := read_record(directory / OWN_FOLDER)) is not None:
                way_back.release(directory, record)
    terminal.show(["Kafka's files are removed."])
    return 0


def _discard(mode: ChangeMode, _: Start, directories: Sequence[Path]) -> int:
    _require_takeover(directories)
    terminal = current_terminal()
    taken = _taken_over(directories)
    own = [f"{directory}/{OWN_FOLDER}" for directory in taken]
    with contextlib.nullcontext() if mode.is_preview else exclusively(taken):
        records = {directory: read_record(directory / OWN_FOLDER) for directory in taken}
        for directory, record in records.items():
            way_back.check_may_discard(directory, record)
        lost = only_copies(directories, filter(None, records.values()), of_kafka=False)
        terminal.show([*(f"This node's files: {folder}" for folder in own), *discard_lines(lost)])
        if (status := _status_without_change(mode, "remove this node's files for good")) is not None:
            return status
        with locked_directories(own):
            for directory in taken:
                way_back.discard(directory)
    terminal.show(["This node's files are removed. Do the same on all other nodes."])
    return 0


def _status_without_change(mode: ChangeMode, action: str) -> int | None:
    """The exit status after a preview or a refusal. None if the command may go on."""
    terminal = current_terminal()
    if mode.is_preview:
        terminal.note(mode.preview_note(action))
        return 0
    if mode.allows_destruction(terminal, action):
        return None
    return complain(f"cannot {action}: {NOT_AGREED}", DECLINED, advice=NOT_AGREED_ADVICE)
