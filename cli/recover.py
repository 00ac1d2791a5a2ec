"""`kraft-node recover`: make a stopped controller the only voter, after the loss of its quorum's majority."""

import os
import socket
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from cli.configs import report_mistakes
from cli.frame.changes import DECLINED, NOT_AGREED, NOT_AGREED_ADVICE, ChangeMode
from cli.node_files import creating_node_files
from cli.run import RunOptions, gather_config
from cli.terminal.streams import current_terminal
from kraft.process.clock import SystemClock
from kraft.process.complaints import complain
from kraft.server.config import ConfigError, NodeConfig
from kraft.server.data_directories import DirectoryIds, FormatError, locked_directories
from kraft.server.quorum.identity import listed
from kraft.server.quorum.recovery import RecoveryError, RecoveryPlan, plan_recovery, recover
from kraft.server.quorum.storage.stored import LOG_DIRECTORY
from kraft.server.quorum.voter_set import Voter
from kraft.server.system.disks import open_storage
from logstore.checkpoints import MetaPropertiesError, read_meta_properties
from logstore.disk.files import LOG
from logstore.disk.storage import LocalStorage, StorageError

_CONNECT_TIMEOUT: Final = 2.0


@creating_node_files()
def run_recover(node: RunOptions, mode: ChangeMode) -> int:
    """Show the plan, and carry it out unless the mode is a preview. Returns the exit status."""
    terminal = current_terminal()
    try:
        config = gather_config(_with_node_id(node), os.environ)
        own = _read_own(config.metadata_dir)
        with locked_directories([config.metadata_dir]):
            action = (
                f"make controller {own.node_id} the only voter, "
                "and lose the metadata that only the other voters have"
            )
            if not mode.allows_destruction(terminal, action):
                complain(f"cannot recover: {NOT_AGREED}. {NOT_AGREED_ADVICE}")
                return DECLINED
            lines = _recover(config, own, execute=not mode.is_preview)
    except ConfigError as error:
        return report_mistakes(error)
    except (FormatError, RecoveryError, StorageError) as error:
        return complain(str(error))
    terminal.show(lines)
    return 0


def _with_node_id(node: RunOptions) -> RunOptions:
    """Take the node's id from the directory that `--log-dirs` names."""
    flag, directories = node.flags["log.dirs"]
    if directories is None or node.config is not None:
        return node
    node_id = _read_own(directories.partition(",")[0]).node_id
    return replace(node, flags={**node.flags, "node.id": (flag, str(node_id))})


def _read_own(directory: str) -> Voter:
    try:
        meta = read_meta_properties(LocalStorage(), directory)
    except MetaPropertiesError as error:
        raise FormatError(f"{directory}: meta.properties: {error}") from None
    if meta is None:
        raise FormatError(
            f"{directory}: contains no node data. Pass the controller's --config or --log-dirs."
        )
    (directory_id,) = DirectoryIds(meta.cluster_id, {directory: meta.directory_id}).uuids([directory])
    return Voter(meta.node_id, directory_id)


def _recover(config: NodeConfig, own: Voter, *, execute: bool) -> list[str]:
    storage = open_storage(make_room=None)
    directory = config.metadata_dir
    configured = {voter.node_id: (voter.address.host, voter.address.port) for voter in config.cluster.voters}
    plan = plan_recovery(storage, directory, own, configured)
    with ThreadPoolExecutor() as threads:
        answers = list(threads.map(_answers, plan.dropped))
    running = [voter.node_id for voter, answered in zip(plan.dropped, answers, strict=True) if answered]
    lines = _describe(plan, directory, running)
    if not execute:
        first = f"Stop controller {listed(running)}, then add" if running else "Add"
        return [*lines, "", f"Nothing has changed. {first} --execute to recover."]
    if running:
        raise RecoveryError(
            f"Controller {running[0]} still answers at its address. A quorum with a live majority needs "
            "no recovery. Otherwise stop all controllers first."
        )
    aside = recover(storage, directory, plan, SystemClock().wall_ms())
    return [
        *lines,
        "",
        f"Controller {own.node_id} is the only voter now. Its earlier files are in {aside}.",
        "Start this node, then the others. A former voter exits once, and returns as a learner.",
        "If brokers are lost too, their partitions wait for them. `kraft elect --unclean` ends the wait,",
        "and `kraft brokers drain` replaces a lost broker's replicas. docs/recovery.md has the steps.",
    ]


def _answers(voter: Voter) -> bool:
    try:
        socket.create_connection(voter.address, _CONNECT_TIMEOUT).close()
    except OSError, UnicodeError:
        return False
    return True


def _describe(plan: RecoveryPlan, directory: str, running: list[int]) -> list[str]:
    written = max(
        (file.stat().st_mtime for file in Path(directory, LOG_DIRECTORY).glob(f"*{LOG}")), default=0
    )
    when = datetime.fromtimestamp(written, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
    lines = [
        f"survivor   controller {plan.survivor.node_id} in {directory}",
        f"its log    ends in term {plan.last_term} at entry {plan.last_index}, last written {when}",
        f"keeps      the metadata up to offset {plan.next_offset - 1}",
    ]
    if plan.findings.damage is not None:
        lines.append(f"damage     {plan.findings.damage}")
    for voter in plan.dropped:
        state = "ANSWERS" if voter.node_id in running else "does not answer"
        lines.append(f"drops      voter {voter.node_id} at {voter.host}:{voter.port}, which {state}")
    lines += [
        "",
        "May be lost: each change of the metadata after that offset, such as new topics, settings, ACLs and",
        "users. Deleted ones may return. If an out-of-sync replica leads, acknowledged records are lost.",
        "With several survivors, recover the one with the highest term, then the highest entry.",
    ]
    if not plan.voters.is_dynamic:
        lines.append("The quorum becomes dynamic, so no controller can go back to an earlier release.")
    return lines
