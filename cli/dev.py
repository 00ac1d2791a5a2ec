"""`kraft-node dev`: runs a cluster on loopback, one process per node, until Ctrl-C."""

from __future__ import annotations

import asyncio
import contextlib
import shlex
import shutil
import sys
import tempfile
import time
from collections.abc import Awaitable
from pathlib import Path

import msgspec

from cli.output import announce
from kraft.admin.operations.safe_text import counted
from kraft.credentials.secret_keys import is_secret_key
from kraft.launch.children import ManagedProcess, StartError, reserve_port
from kraft.launch.local_cluster import (
    DEVELOPMENT_SETTINGS,
    HOST,
    PER_NODE_KEYS,
    ClusterPlan,
    LocalCluster,
    plan_cluster,
    with_http_api,
    with_registry,
)
from kraft.launch.secure import PASSWORD_FILE
from kraft.process.bind_errors import bind_failure
from kraft.process.complaints import MISUSE, complain, complaints_in
from kraft.server.config import ConfigError
from kraft.server.config.sources import from_assignments
from kraft.server.transport.binding import LOOPBACKS, bind_addresses
from kraft.system import loops
from kraft.system.children import describe_exit
from kraft.system.signals import stop_signals
from logstore.checkpoints import META_PROPERTIES, MetaPropertiesError, read_meta_properties
from logstore.disk.storage import LocalStorage, StorageError

SLOW_START_SECONDS = 30.0
"""Time after which a start says where its logs are."""
CONSOLE_PORT_DISTANCE = 1000
"""The console's port is this far below `--port`. The ports above belong to further brokers."""
_FIRST_USER_PORT = 1024


class DevOptions(msgspec.Struct, frozen=True):
    """The command line of `dev`. Port 0 takes free ports; without `data_dir` nothing is kept."""

    controllers: int
    brokers: int
    data_dir: Path | None
    port: int
    assignments: tuple[str, ...]
    secure: bool = False
    registry_port: int | None = None
    rest_port: int | None = None


def run_dev(options: DevOptions) -> int:
    """Run the cluster until SIGINT, SIGTERM or SIGHUP; returns the exit status."""
    directory = options.data_dir or Path(tempfile.mkdtemp(prefix="kraft-dev-"))
    try:
        given = _given(options.assignments)
        plan = plan_cluster(options.controllers, options.brokers, directory.absolute(), options.port or None)
        if options.registry_port is not None:
            plan = with_registry(plan, options.registry_port)
        if options.rest_port is not None:
            plan = with_http_api(plan, options.rest_port)
            given = {"http.api.enable": "true", **given}
        kept = _kept_cluster(plan)
        _check_ports(plan)
        plan = _with_console_port(plan, options.port - CONSOLE_PORT_DISTANCE)
        plan = msgspec.structs.replace(plan, listening_host="localhost")
        _check_security(plan, secure=options.secure, has_data=bool(kept))
        plan.directory.mkdir(parents=True, exist_ok=True)
        cluster = LocalCluster(plan, {**DEVELOPMENT_SETTINGS, **kept, **given}, secure=options.secure)
        return loops.run(_supervise(cluster, kept=options.data_dir is not None))
    except (ConfigError, ValueError) as error:
        return complain(str(error), MISUSE)
    except (StartError, StorageError) as error:
        return complain(str(error))
    except OSError as error:
        advice = "Choose another --data-dir." if error.filename else ""
        return complain(f"cannot run a cluster in {directory}: {error.strerror or error}", advice=advice)
    finally:
        if options.data_dir is None:
            shutil.rmtree(directory, ignore_errors=True)


def _given(assignments: tuple[str, ...]) -> dict[str, str]:
    """The settings for all nodes; raises ConfigError."""
    given = {key: setting.text for key, setting in from_assignments(assignments).items()}
    for key in sorted(PER_NODE_KEYS & given.keys()):
        raise ConfigError(
            f"--set {key}: dev gives each node its own. Use --port or --data-dir, or `kraft-node run`."
        )
    for key in filter(is_secret_key, given):
        print(
            f"warning: --set {key}: every user of this machine can read dev's command line.", file=sys.stderr
        )
    return given


def _kept_cluster(plan: ClusterPlan) -> dict[str, str]:
    """The setting that keeps the cluster id of existing data.

    Otherwise the nodes would derive a different id from the new secret. Raises ConfigError for unreadable
    data or a changed set of controllers. A majority of new controllers would lack the metadata.
    """
    found = {path.parent.name for path in plan.directory.glob(f"*/{META_PROPERTIES}")}
    voters = {name for name in found if name.startswith("controller")}
    if voters and voters != {node.name for node in plan.nodes if node.votes}:
        raise ConfigError(
            f"{plan.directory}: has data of {', '.join(sorted(voters))}, "
            "and the set of controllers is fixed at the start. Use the earlier counts, or another --data-dir."
        )
    for name in sorted(voters):
        try:
            meta = read_meta_properties(LocalStorage(), str(plan.directory / name))
        except MetaPropertiesError as error:
            raise ConfigError(f"{plan.directory / name}/{META_PROPERTIES}: {error}") from None
        if meta is not None:
            return {"cluster.id": meta.cluster_id}
    return {}


def _check_security(plan: ClusterPlan, *, secure: bool, has_data: bool) -> None:
    """Announce that existing data become secure. Raises ConfigError if a forgotten flag would open them."""
    passwords = plan.directory / PASSWORD_FILE
    if has_data and not secure and passwords.exists():
        raise ConfigError(
            f"{plan.directory}: has data of a secure cluster. Add --secure. "
            f"To open the data to everybody, remove {passwords.parent} and start again."
        )
    if has_data and secure and not passwords.exists():
        announce("the cluster becomes secure: its data stay, and clients need the new files in clients/")


def _check_ports(plan: ClusterPlan) -> None:
    """Raise StartError if a port is in use on either loopback address, before any node starts."""
    ports = [(node.kafka_port, "--port") for node in plan.nodes]
    ports += [(node.registry_port, "--registry-port") for node in plan.nodes]
    ports += [(node.rest_port, "--rest-port") for node in plan.nodes]
    for port, flag in ports:
        if port is None:
            continue
        if port not in range(65536):
            raise ValueError(f"port {port}: out of range. Choose a {flag} up to 65535.")
        try:
            for probe in bind_addresses(LOOPBACKS, port):
                probe.close()
        except OSError as error:
            reason = bind_failure(f"port {port}", error)
            raise StartError(f"{reason}. Choose another with {flag}.") from None


def _with_console_port(plan: ClusterPlan, port: int) -> ClusterPlan:
    """Move the first node's HTTP port to `port` if that is free, so that a bookmark outlasts a restart."""
    planned = {each for it in plan.nodes for each in (it.node_port, it.registry_port, it.rest_port)}
    if port < _FIRST_USER_PORT or port in planned:
        return plan
    try:
        first = msgspec.structs.replace(plan.nodes[0], node_port=reserve_port(HOST, port))
    except OSError:
        return plan
    return msgspec.structs.replace(plan, nodes=(first, *plan.nodes[1:]))


async def _supervise(cluster: LocalCluster, *, kept: bool) -> int:
    stop = asyncio.Event()
    for number in stop_signals():
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    async with cluster:
        if not await _completes(_start(cluster, kept=kept), stop):
            return 0
        if await _completes(asyncio.gather(*map(_report_end, cluster.processes.values())), stop):
            advice = "See their logs." if kept else "Start with --data-dir to keep their logs."
            return complain("the cluster has stopped: all nodes have ended", advice=advice)
        announce("stopping …")
        await cluster.stop()
    return 0


async def _completes(work: Awaitable[object], stop: asyncio.Event) -> bool:
    """Await `work`; cancel it and return False if `stop` is set first."""
    working = asyncio.ensure_future(work)
    stopping = asyncio.create_task(stop.wait())
    await asyncio.wait([working, stopping], return_when=asyncio.FIRST_COMPLETED)
    stopping.cancel()
    working.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await working
    return not stop.is_set()


async def _start(cluster: LocalCluster, *, kept: bool) -> None:
    before = time.monotonic()
    note = f"still starting; the logs are {cluster.plan.directory}/*.log   (Ctrl-C stops)"
    timer = asyncio.get_running_loop().call_later(SLOW_START_SECONDS, announce, note)
    try:
        await cluster.start(timeout=None)
    finally:
        timer.cancel()
    took = time.monotonic() - before
    plan = cluster.plan
    scheme = "http" if cluster.security is None else "https"
    width = max(len(node.name) for node in plan.nodes)
    for node in plan.nodes:
        process = cluster.processes[node.node_id]
        kafka = "" if node.kafka_port is None else f"  kafka {HOST}:{node.kafka_port}"
        announce(f"  {node.name:<{width}}  pid {process.pid}  {scheme} {HOST}:{node.node_port}{kafka}")
    announce(f"{counted(len(plan.nodes), 'node')} ready in {took:.1f} s")
    announce(f"data in {plan.directory}, {'kept' if kept else 'removed at the end'}")
    announce(f"logs in {plan.directory}/*.log")
    if cluster.settings.get("console.enable", "").strip().lower() != "false":
        announce(f"console: {scheme}://{HOST}:{plan.nodes[0].node_port}/")
    for port in filter(None, (node.registry_port for node in plan.nodes)):
        announce(f"schema registry: {scheme}://{HOST}:{port}")
    for port in filter(None, (node.rest_port for node in plan.nodes)):
        announce(f"HTTP API: {scheme}://{HOST}:{port}")
    if cluster.security is not None:
        _announce_clients(cluster.security.clients, cluster.security.authority)
    announce(f"bootstrap: {plan.bootstrap}   (Ctrl-C stops)")


def _announce_clients(folder: Path, authority: Path) -> None:
    announce(f"authority: {authority}")
    announce("users: admin may do everything, writer may write every topic, reader may read every topic")
    announce("their passwords, and files for Java, librdkafka, aiokafka, kafkajs, franz-go and kraft:")
    announce(f"  clients={shlex.quote(str(folder))}")
    announce('  kraft topics create orders --command-config "$clients/admin.properties"')
    announce('  kraft produce orders hello --command-config "$clients/writer.properties"')
    announce('  kcat -F "$clients/reader.librdkafka.conf" -C -t orders -e')


async def _report_end(process: ManagedProcess) -> None:
    """Report the exit of a node, with the error that the node printed."""
    status = await process.wait()
    announce(f"{process.name} ended ({describe_exit(status)}); its log: {process.log_path}")
    for reason in complaints_in(process.log_tail()):
        announce(f"  {reason}")
