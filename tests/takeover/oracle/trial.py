"""The steps of one seed. Kafka's half ends in a `Recording`, which later runs may reuse."""

import asyncio
import hashlib
import random
import re
import shutil
import signal
from pathlib import Path

import msgspec

from kraft.client.cluster import ClusterClient
from kraft.launch.children import StartError
from kraft.server.takeover.zookeeper import read_zookeeper
from tests.takeover.oracle.clients import Record, new_producer, send, transactional_producer
from tests.takeover.oracle.history import AGING, EXPIRING, History
from tests.takeover.oracle.requests import OPTIONS
from tests.takeover.oracle.running_clients import RunningClients
from tests.takeover.oracle.servers import OUR_FOLDER, Kafka, Nodes, zookeeper_of
from tests.takeover.oracle.settings import Case, Ports, history_settings
from tests.takeover.oracle.view import (
    TRANSACTIONAL_IDS,
    Bounds,
    View,
    bounds_in,
    bounds_of,
    demote,
    differences,
    elect_preferred_leaders,
    observe,
    open_transactions,
    partition_of,
    settings_and_users,
    with_kept_transactions,
)
from tests.waiting import PATIENCE, until

STOPPED = "stopped"
RECORDING = "recording.json"
"""The names of Kafka's directories as it has left them, and of the recording, in the folder of a seed."""


class Recording(msgspec.Struct, frozen=True):
    """The bounds and some subjects `before` Kafka's stop, and the `view` after its restart on a copy."""

    reached: Bounds
    view: View = {}
    before: View = {}
    were_open: View = {}
    """The open transactions of each partition before Kafka's stop."""
    away: list[int] = []
    """The brokers that had stopped earlier than the others."""

    @property
    def expected(self) -> View:
        return self.view | self.before


async def run_trial(case: Case, folder: Path, *, only_kafka: bool = False) -> str:
    """Run the missing halves of a seed in its folder, and summarize. Raises AssertionError or StartError."""
    ports = Ports.reserve(case)
    clients = None
    if case.has_running_clients or not (folder / RECORDING).exists():
        shutil.rmtree(folder, ignore_errors=True)
        recording, clients = await _run_history(case, folder / STOPPED, ports)
        view = await _restart_kafka(case, _copy(case, folder, "restarted"), recording)
        (folder / RECORDING).write_bytes(msgspec.json.encode(msgspec.structs.replace(recording, view=view)))
    recording = msgspec.json.decode((folder / RECORDING).read_bytes(), type=Recording)
    if not only_kafka:
        await _take_over(case, _copy(case, folder, "taken"), ports, recording, clients)
    bounds = bounds_in(recording.view)
    records = sum(len(recording.view[f"records of {name}"]) for name in bounds)
    offsets = sum(end for _, end in bounds.values())
    return f"{records} records at {offsets} offsets of {len(bounds)} partitions"


async def _first_view(case: Case, ports: Ports, recording: Recording) -> View:
    """Observe a cluster that has started on the stopped directories, once its retention has run.

    A kill may revive records that were just deleted. Which ones depends on the replica that comes to lead.
    """
    bootstrap = ports.bootstrap
    hides_revived = case.is_killed and case.nodes > 1
    topics = await demote(bootstrap, recording.away) if recording.away else {}
    if case.nodes > 1:
        await elect_preferred_leaders(bootstrap)
    await until(lambda: bounds_of(bootstrap), lambda seen: seen.get(f"{AGING}-0", (0, 0))[0] == EXPIRING)
    view = await observe(
        bootstrap, recording.reached, logins=ports.login_bootstrap, hides_revived=hides_revived
    )
    return view | topics


def _copy(case: Case, folder: Path, name: str) -> Path:
    shutil.rmtree(folder / name, ignore_errors=True)
    copy = shutil.copy2 if case.keeps_times else shutil.copy
    return shutil.copytree(folder / STOPPED, folder / name, copy_function=copy)


# -- Kafka's half --------------------------------------------------------------------------------------


async def _run_history(case: Case, directory: Path, ports: Ports) -> tuple[Recording, RunningClients | None]:
    clients = None
    async with zookeeper_of(case, directory) as address, Kafka(case, directory, ports, address) as kafka:
        await kafka.format()
        await kafka.start(history_settings(case))
        async with ClusterClient(ports.bootstrap, OPTIONS) as cluster:
            await History(case, kafka, cluster, ports.bootstrap).run()
        if case.has_running_clients:
            protocol = "consumer" if case.release == 4 and case.nodes == 1 else "classic"
            clients = await asyncio.to_thread(RunningClients, ports.bootstrap, len(kafka.running), protocol)
            await asyncio.to_thread(clients.begin)
            report = await Nodes(case, directory, ports, address).command(kafka.running[0], "check")
            assert "while Kafka runs" in report, report
        reached = await bounds_of(ports.bootstrap)
        away = [node for node in case.node_ids if node not in kafka.running]
        before = await settings_and_users(ports.bootstrap, ports.login_bootstrap)
        were_open = await open_transactions(ports.bootstrap)
        await kafka.stop(signal.SIGKILL if case.is_killed else signal.SIGTERM)
        await _await_end_of_sessions(case, address)
        if any(directory.rglob("*.swap")):  # a takeover refuses an unfinished compaction, with this remedy
            await kafka.start()
            await kafka.stop(signal.SIGTERM)
            await _await_end_of_sessions(case, address)
        elif case.is_killed:
            _tear_a_write(directory, reached, random.Random(case.seed))
    return Recording(reached, before=before, were_open=were_open, away=away), clients


async def _await_end_of_sessions(case: Case, address: str | None) -> None:
    """A killed broker stays registered for a while, and Kafka would not start beside its registration."""
    if address is not None:
        connect = address + case.chroot
        await until(
            lambda: asyncio.to_thread(read_zookeeper, connect, timeout=PATIENCE),
            lambda seen: not seen.running_brokers,
        )


def _tear_a_write(directory: Path, reached: Bounds, chance: random.Random) -> None:
    """Append the first bytes of a batch to one log, as a kill during a write does."""
    name = chance.choice(sorted(reached))
    segment = max(min(directory.glob(f"*/*/{name}")).glob("*.log"))
    with segment.open("ab") as file:
        file.write(
            reached[name][1].to_bytes(8) + (4000).to_bytes(4) + bytes(4) + b"\2" + chance.randbytes(200)
        )


async def _restart_kafka(case: Case, directory: Path, recording: Recording) -> View:
    ports = Ports.reserve(case)
    async with zookeeper_of(case, directory) as address, Kafka(case, directory, ports, address) as kafka:
        await kafka.start()
        return await _first_view(case, ports, recording)


# -- the nodes' half -----------------------------------------------------------------------------------


async def _take_over(
    case: Case, directory: Path, ports: Ports, recording: Recording, clients: RunningClients | None
) -> None:
    files = _kafkas_files(case, directory)
    ports.renew()
    async with zookeeper_of(case, directory) as address, Nodes(case, directory, ports, address) as nodes:
        if case.nodes == 1:
            await _check_forecast(nodes, directory)
        elif clients is not None:
            await nodes.command(1, "check")
        await nodes.start("--take-over")
        view = await _first_view(case, ports, recording)
        expected = with_kept_transactions(recording.expected, view, recording.were_open)
        _compare("after the takeover", expected, view)
        if not case.is_killed and case.nodes == 1:  # one of several brokers may hang in its stop
            assert not nodes.have_logged("unclean_election"), "an election was unclean after a clean stop"
        if clients is not None:
            await asyncio.to_thread(clients.go_on)
        view = _without_lapsed_producers(await _write_on(ports, view), view, recording.view)
        await nodes.kill()
        changed = {name for name, _ in files.items() ^ _kafkas_files(case, directory).items()}
        assert not changed, f"Kafka's files have changed: {sorted(changed)}"
        if clients is None:
            for node in case.node_ids:
                await nodes.command(node, "release", "--execute")
        await nodes.start()
        await elect_preferred_leaders(ports.bootstrap)
        _compare("after a kill of the nodes", view, await observe(ports.bootstrap, bounds_in(view)))
        assert not nodes.complaints(), "\n".join(nodes.complaints()[:5])
        if clients is not None:
            await asyncio.to_thread(clients.close)
            await nodes.kill()
            await _go_back(case, directory, address, recording)
            await _expect_refusal(nodes)


async def _check_forecast(nodes: Nodes, directory: Path) -> None:
    """The dry run names what Kafka's restart has deleted, and refuses to delete what only a setting keeps."""
    has_rested = any(directory.glob(f"*/*/{AGING}-0/{0:020}.log"))
    expected = [f"up to {EXPIRING} records of {AGING}"] if has_rested else []
    report = await nodes.command(1, "check")
    assert re.findall(r"deletes +(.*) at once", report) == expected, report
    refusal = await nodes.command(1, "check", omits="log.retention.ms", status=1)
    assert "the default retention" in refusal, refusal


async def _write_on(ports: Ports, before: View) -> View:
    """Abort the open transactions, and append to each partition. Demand that the old records stay."""
    names = sorted(bounds_in(before))
    records = [Record(*partition_of(name), b"new", b"new") for name in names]

    def write() -> None:
        for name in TRANSACTIONAL_IDS:
            transactional_producer(ports.bootstrap, name)
        send(new_producer(ports.bootstrap, {"enable.idempotence": True}), records)

    await asyncio.to_thread(write)
    after = await observe(ports.bootstrap)
    used_ids = {each[0] for name in names for each in before[f"producers of {name}"]}
    for name in names:
        old = before[f"records of {name}"]
        new = after[f"records of {name}"]
        kept = [record for record in new if record[0] >= before[f"offsets of {name}"]["start"]]
        assert kept[: len(old)] == old, f"a write has changed the records of {name}"
        assert new[-1][5] == "new", f"{name} lacks the new record"
        assert after[f"committed of {name}"][-1:] == new[-1][:1], f"a transaction stays open in {name}"
        assert {each[0] for each in after[f"producers of {name}"]} - used_ids, "a producer id was given twice"
    return after


def _without_lapsed_producers(view: View, first: View, of_kafka: View) -> View:
    """The view without the producers that the nodes had at `first`, and Kafka's restart has forgotten.

    Their batches were deleted. Once retention has removed the segment, a node's restart forgets them too.
    """
    kept = dict(view)
    for subject in (each for each in of_kafka if each.startswith("producers of ")):
        forgotten = {each[0] for each in first[subject]} - {each[0] for each in of_kafka[subject]}
        kept[subject] = [each for each in view[subject] if each[0] not in forgotten]
    return kept


async def _go_back(case: Case, directory: Path, address: str | None, recording: Recording) -> None:
    ports = Ports.reserve(case)
    async with Kafka(case, directory, ports, address) as kafka:
        await kafka.start()
        view = await _first_view(case, ports, recording)
        _compare("back on Kafka", recording.view, view)


async def _expect_refusal(nodes: Nodes) -> None:
    try:
        await nodes.start()
    except StartError as error:
        refusal = str(error)
    else:
        refusal = "the nodes have started"
    assert "takeover discard" in refusal, f"after Kafka has run again: {refusal}"


def _kafkas_files(case: Case, directory: Path) -> dict[Path, bytes]:
    """A digest of each file of Kafka's."""
    return {
        path: hashlib.sha256(path.read_bytes()).digest()
        for node in case.node_ids
        for log_dir in case.log_dirs(directory, node)
        for path in log_dir.rglob("*")
        if path.is_file() and OUR_FOLDER not in path.parts and path.name != ".lock"
    }


def _compare(when: str, expected: View, seen: View) -> None:
    found = differences(expected, seen)
    assert not found, "\n".join([f"{len(found)} differences {when}:", *found[:12]])
