"""Runs a node as a process: its log, signals, event loop and exit status."""

import asyncio
import gc
import logging
import os
import signal
import threading
from collections.abc import Callable, Coroutine, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn

from kraft.process.clock import SystemClock
from kraft.process.complaints import FAILURE, complain
from kraft.process.events import LEVELS, ROOT_LOGGER, Events, LogFormat, configure_logging
from kraft.process.loop_errors import report_loop_error
from kraft.process.readiness import NodeAddresses, announce_ready
from kraft.server.config import NodeConfig
from kraft.server.data_directories import (
    FormatError,
    directories_of,
    locked_directories,
    spare_directories,
)
from kraft.server.node import Node, NodeFailureError
from kraft.server.stepping.pace import apply_in_turns
from kraft.server.system.long_lived import LongLived
from kraft.server.system.open_files import raise_limit
from kraft.system import loops
from kraft.system.huge_pages import move_heap_to_huge_pages
from kraft.system.signals import stop_signals
from logstore.disk.cgroups import memory_limit
from logstore.disk.memory_share import memory_share, share_limit
from logstore.disk.storage import StorageError, StorageFullError
from logstore.invariants import ViolatedInvariantError, watching_invariants

if TYPE_CHECKING:
    from kraft.server.processes.further import FurtherProcesses


async def run_node(
    config: NodeConfig,
    *,
    ready: Callable[[NodeAddresses], None] | None = None,
    unlocked: Mapping[str, FormatError] | None = None,
    further: FurtherProcesses | None = None,
) -> None:
    """Run one node until a stop signal; `ready` is called once when it serves. Raises as `Node.run`."""
    node = Node(config, ready or (lambda _: None), further=further)
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(report_loop_error)

    def stop(number: signal.Signals) -> None:
        Events("node").info("node.signalled", signal=number.name)
        gc.disable()  # the exit frees everything
        node.stop()

    for number in stop_signals():
        loop.add_signal_handler(number, stop, number)
    # Objects from startup live as long as the node, so later collections can skip them.
    gc.collect()
    gc.freeze()
    collecting = asyncio.create_task(LongLived().run(partial(apply_in_turns, clock=SystemClock())))
    collecting.add_done_callback(lambda task: task.cancelled() or task.result())  # the loop logs a failure
    try:
        await node.run(unlocked)
    finally:
        collecting.cancel()
    gc.freeze()  # the interpreter collects at its exit even when collections are disabled


def main(config: NodeConfig) -> int:
    """Run one node with its processes; returns the exit status. Raises ConfigError."""
    share_limit(memory_limit(), config.process.processes)
    if config.process.processes == 1:
        return _run_process(config)
    from kraft.server.processes.further import FurtherProcesses

    with FurtherProcesses(config, _run_process) as further:
        status = _run_process(config, further)
    if status == 0 and (failure := further.failure()):
        return _report_failure(config, failure, "Read its lines in the log, then start the node again.")
    return status


def _run_process(config: NodeConfig, further: FurtherProcesses | None = None) -> int:
    configure_logging(config.process.log_format, node_id=config.node_id)
    raise_limit()
    events = Events("node")
    for warning in config.warnings:
        events.warning("config.warning", reason=warning)
    if config.ignored:
        events.info("config.without_effect", keys=",".join(config.ignored))
    logging.getLogger(ROOT_LOGGER).setLevel(LEVELS[str(config.settings["logging.level"])])
    if (share := memory_share()) is not None:
        events.info("node.memory_limit", bytes=share)

    def ready(addresses: NodeAddresses) -> None:
        kafka = addresses.kafka or ("-", "")
        node = addresses.node
        events.info("node.ready", node=f"{node[0]}:{node[1]}", kafka=f"{kafka[0]}:{kafka[1]}".rstrip(":"))
        if config.process.ready_fd is not None:
            announce_ready(config.process.ready_fd, addresses)
        # Run in a thread, because it is slow and clients may already connect.
        asyncio.get_running_loop().run_in_executor(None, move_heap_to_huge_pages)

    try:
        locks = locked_directories(directories_of(config), spare_directories(config))
        with watching_invariants(partial(_halt, config)), locks as unlocked:
            _run(run_node(config, ready=ready, unlocked=unlocked, further=further))
    except (NodeFailureError, FormatError) as error:
        return _report_failure(config, str(error), _advice(error))
    except Exception as error:  # noqa: BLE001 - the root of the process: a bug is logged with its traceback
        events.error("node.failed", reason=f"{type(error).__name__}: {error}", failure=error)
        return FAILURE
    return 0


def _report_failure(config: NodeConfig, reason: str, advice: str) -> int:
    """Log why the node ends; returns the exit status."""
    Events("node").error("node.failed", reason=reason, advice=advice)
    # People also get the line with which every command fails. Programs get nothing but JSON.
    is_json = config.process.log_format is LogFormat.JSON
    return FAILURE if is_json else complain(reason, advice=advice)


_halting = threading.Lock()
"""Never released: only the first thread with a violation reports."""


def _halt(config: NodeConfig, violation: ViolatedInvariantError) -> NoReturn:
    """End the process at the place of a violation, as a kill would.

    Nothing unwinds, so no handler can swallow the violation, and no cleanup writes the wrong state to disk.
    """
    _halting.acquire()
    try:
        _report_failure(config, str(violation), "This is a bug: report this line, then start the node again.")
    finally:
        os._exit(FAILURE)


def _advice(failure: NodeFailureError | FormatError) -> str:
    """The remedy for an operating system error. The messages of other failures include their remedy."""
    cause = failure.__cause__
    while isinstance(cause, BaseExceptionGroup):
        cause = cause.exceptions[0]
    match failure, cause:
        case _, StorageFullError():
            return "Free some disk space, then start the node again."
        case (_, StorageError()) | (FormatError(), OSError()):
            return "Check the path, its permissions and its disk, then start the node again."
        case _, OSError():
            return (
                "Choose a free port and an address of this machine in listeners, node.listener, "
                "http.api.listener or schema.registry.listener."
            )
    return ""


def _run(work: Coroutine[Any, Any, None]) -> None:
    """Run on uvloop if installed, else on asyncio's own loop.

    uvloop saves a third of a small request's CPU.
    """
    try:
        from uvloop import new_event_loop
    except ImportError:
        loops.run(work)
    else:
        loops.run(work, new_event_loop)
