"""A quorum whose voters change while it runs, through `kraft quorum` and Kafka's requests."""

import asyncio
import json
import logging
import math
import shutil
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import request_class
from kraft.client.admin import Admin, Quorum
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST, ClusterPlan, NodePlan
from kraft.server import discovery
from kraft.server.broker.cluster.controller_links import KNOWN_VOTERS, VoterFile
from kraft.server.config import build_config
from kraft.server.config.sources import from_assignments
from kraft.server.controller import quorum_entry
from kraft.server.controller.voter_manager import VoterManager
from kraft.server.node import Node, NodeFailureError, quorum_config
from kraft.server.quorum.driver import QuorumDriver
from kraft.server.quorum.storage.stored import LOG_DIRECTORY
from kraft.server.transport.server.handlers import Handlers
from logstore.disk.storage import LocalStorage
from tests.admin.support import CommandRunner, isolate
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE, until

BROKER = 1
STANDALONE = {"controller.quorum.standalone": "true"}
AUTO_JOIN = {"controller.quorum.auto.join.enable": "true"}


class Nodes:
    """Broker 1 and any controllers, in the test's event loop. Each asks controller 101 for the voters."""

    def __init__(self, stack: AsyncExitStack, directory: Path, caplog: pytest.LogCaptureFixture) -> None:
        self.plans = {each: NodePlan(each, "controller", reserve_port(), None) for each in (101, 102, 103)}
        self.plans[BROKER] = NodePlan(BROKER, "broker", reserve_port(), reserve_port())
        self.keys = {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": self.address(101)}
        self.bootstrap = f"{HOST}:{self.plans[BROKER].kafka_port}"
        self.cli = CommandRunner()
        self._stack = stack
        self._directory = directory
        self._caplog = caplog
        self._running: dict[int, OwnNodes] = {}
        self._becomes_dynamic = False

    def address(self, node_id: int) -> str:
        return f"{HOST}:{self.plans[node_id].node_port}"

    def home(self, node_id: int) -> Path:
        return self._directory / self.plans[node_id].name

    async def start(self, node_id: int, keys: dict[str, str] | None = None) -> None:
        plan = ClusterPlan((), self._directory)
        nodes = OwnNodes(plan, self._stack, self._directory, self.keys | (keys or {}))
        self._running[node_id] = nodes
        self._becomes_dynamic |= STANDALONE.items() <= (keys or {}).items()
        await nodes.start([self.plans[node_id]])

    async def stop(self, node_id: int) -> None:
        await self._running.pop(node_id).stop(self.plans[node_id])

    def _client(self) -> ClusterClient:
        options = ClusterOptions(connect_timeout=PATIENCE, metadata_timeout=PATIENCE)
        return ClusterClient(self.bootstrap, options)

    async def quorum(self) -> Quorum:
        async with self._client() as client:
            return await Admin(client, PATIENCE).quorum()

    async def ask(self, key: ApiKey, **fields: Any) -> Any:
        async with self._client() as client:
            return await client.call_any(key, request_class(key)(**fields), PATIENCE)

    async def until_shown(self, expected: dict[int, str]) -> dict[int, Any]:
        """Wait until `kraft quorum` shows these controllers, and all but the dead have caught up.

        A standalone controller begins as a static voter, which has no directory id yet.
        """

        async def shown() -> dict[int, Any]:
            state = await self.cli.run_json("quorum", status=None)
            nodes = [each for each in state["voters"] + state["observers"] if each["state"] != "observer"]
            found = [(each["node_id"], each["state"].replace("active", "voter")) for each in nodes]
            is_level = all(each["lag"] == 0 for each in nodes if each["state"] != "down")
            is_formed = not self._becomes_dynamic or all(each["directory_id"] for each in state["voters"])
            matches = is_level and is_formed and sorted(found) == sorted(expected.items())
            return {each["node_id"]: each for each in nodes} if matches else {}

        return await until(shown)

    async def until_logged(self, event: str, count: int = 1) -> list[dict[str, Any]]:
        async def logged() -> list[dict[str, Any]]:
            found = [each.kraft_fields for each in self._caplog.records if each.message == event]
            return found if len(found) >= count else []

        return await until(logged)


@pytest.fixture
async def nodes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> AsyncIterator[Nodes]:
    isolate(monkeypatch, tmp_path)
    caplog.set_level(logging.INFO)
    async with AsyncExitStack() as stack:
        nodes = Nodes(stack, tmp_path, caplog)
        monkeypatch.setenv("KRAFT_BOOTSTRAP", nodes.bootstrap)
        monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
        yield nodes


async def test_a_broker_outlives_the_replacement_of_its_only_controller(nodes: Nodes) -> None:
    await nodes.start(101)
    await nodes.start(BROKER)
    await nodes.cli.run("topics create orders")
    assert "the quorum is static" in (await nodes.cli.run("quorum add 102", status=1)).stderr
    await nodes.stop(101)
    await nodes.start(101, STANDALONE)
    await nodes.start(102)
    await nodes.until_shown({101: "voter", 102: "learner"})
    assert "last voter" in (await nodes.cli.run("quorum remove 101", status=1)).stderr
    assert (await nodes.cli.run("quorum add 102")).stdout.startswith(
        "Added controller 102. Voters: 101, 102;"
    )
    assert (await nodes.cli.run("quorum remove 101 --output name")).stdout == "102\n"
    await nodes.stop(101)

    async def knows_successor() -> bool:
        return json.loads((nodes.home(BROKER) / KNOWN_VOTERS).read_text()).keys() == {"102"}

    await until(knows_successor)
    await nodes.stop(BROKER)
    await nodes.start(BROKER)
    assert "orders" in (await nodes.cli.run("topics list")).stdout
    assert (await nodes.quorum()).leader_id == 102


async def test_a_broker_that_missed_the_replacement_asks_its_bootstrap_servers(nodes: Nodes) -> None:
    await nodes.start(101, STANDALONE)
    await nodes.start(BROKER)
    await nodes.until_shown({101: "voter"})
    known = await until(lambda: asyncio.to_thread(VoterFile(LocalStorage(), str(nodes.home(BROKER))).read))
    await nodes.start(102)
    await nodes.until_shown({101: "voter", 102: "learner"})
    await nodes.cli.run("quorum add 102")
    await nodes.cli.run("quorum remove 101")
    await asyncio.gather(nodes.stop(BROKER), nodes.stop(101))
    (nodes.home(BROKER) / KNOWN_VOTERS).write_text(json.dumps(known))
    await nodes.start(BROKER, {"controller.quorum.bootstrap.servers": nodes.address(102)})
    assert (await nodes.quorum()).leader_id == 102


async def test_a_fixed_voter_needs_its_list_of_voters(nodes: Nodes) -> None:
    fixed = {"controller.quorum.voters": f"101@{nodes.address(101)},102@{nodes.address(102)}"}
    await asyncio.gather(*(nodes.start(each, fixed) for each in (101, 102, BROKER)))
    await nodes.until_shown({101: "voter", 102: "voter"})
    await nodes.stop(102)
    keys = nodes.keys | {
        "node.id": "102",
        "process.roles": "controller",
        "node.listener": nodes.address(102),
        "log.dirs": str(nodes.home(102)),
        "cluster.secret": "0" * 32,
    }
    config = build_config(from_assignments([f"{key}={value}" for key, value in keys.items()]))
    with pytest.raises(NodeFailureError, match="the voters 101,102 are static"):
        await Node(config, lambda _: None).run()


async def test_a_removed_controller_says_so_and_does_not_join_again(nodes: Nodes) -> None:
    await nodes.start(101, STANDALONE)
    await asyncio.gather(nodes.start(BROKER), nodes.start(102, AUTO_JOIN))
    await nodes.until_shown({101: "voter", 102: "voter"})
    await nodes.cli.run("quorum remove 102")
    await nodes.until_logged("quorum.removed")
    await nodes.stop(102)
    await nodes.start(102, AUTO_JOIN)
    assert "kraft quorum add 102" in (await nodes.until_logged("quorum.removed", 2))[-1]["advice"]
    await nodes.start(103, AUTO_JOIN)  # it asks later than 102 would
    await nodes.until_shown({101: "voter", 102: "learner", 103: "voter"})
    await nodes.cli.run("quorum add 102")
    await nodes.until_shown(dict.fromkeys((101, 102, 103), "voter"))


async def test_a_fixed_quorum_becomes_dynamic_and_gives_lost_seats_back(nodes: Nodes) -> None:
    voters = dict.fromkeys((101, 102, 103), "voter")
    nodes.keys = {"controller.quorum.voters": ",".join(f"{each}@{nodes.address(each)}" for each in voters)}
    await asyncio.gather(*map(nodes.start, nodes.plans))
    await nodes.until_shown(voters)
    fixed = await nodes.ask(
        ApiKey.REMOVE_RAFT_VOTER, cluster_id=None, voter_id=103, voter_directory_id=uuid4()
    )
    assert fixed.error_code == ErrorCode.UNSUPPORTED_VERSION

    async def is_dynamic() -> bool:
        await nodes.cli.run("features upgrade kraft.version --execute", status=None)
        return all(each.directory_id for each in (await nodes.quorum()).voters)

    await until(is_dynamic)

    def rot(home: Path) -> None:
        journal = min((home / LOG_DIRECTORY).glob("*.log"))
        journal.write_bytes(journal.read_bytes()[:70] + b"rotten" + journal.read_bytes()[76:])

    for node_id, harm in (
        (101, shutil.rmtree),
        (102, rot),
        (103, lambda at: shutil.rmtree(at / LOG_DIRECTORY)),
    ):
        lost = (await nodes.until_shown(voters))[node_id]["directory_id"]
        await nodes.stop(node_id)
        harm(nodes.home(node_id))
        await nodes.start(node_id)

        async def is_back(node_id: int = node_id, lost: str = lost) -> bool:
            return (await nodes.until_shown(voters))[node_id]["directory_id"] != lost

        await until(is_back)

    await nodes.stop(103)
    await nodes.until_shown(voters | {103: "down"})
    assert "no live majority" in (await nodes.cli.run("quorum remove 102", status=1)).stderr
    (second,) = (each for each in (await nodes.quorum()).voters if each.node_id == 102)
    refused = await nodes.ask(
        ApiKey.REMOVE_RAFT_VOTER, cluster_id=None, voter_id=102, voter_directory_id=second.directory_id
    )
    assert refused.error_code == ErrorCode.INVALID_REQUEST

    nodes.plans[103] = NodePlan(103, "controller", reserve_port(), None)
    await nodes.start(103, {"advertised.node.listener": nodes.address(103)})

    async def has_moved() -> bool:
        stored = json.loads((nodes.home(BROKER) / KNOWN_VOTERS).read_text())
        return stored["103"] == [HOST, nodes.plans[103].node_port]

    await until(has_moved)
    assert (await nodes.until_shown(voters))[103]["address"] == nodes.address(103)


async def test_a_standalone_controller_without_its_disk_founds_no_second_quorum(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(discovery, "_FOUNDING_TIMEOUT", PATIENCE)
    voters = dict.fromkeys((101, 102, 103), "voter")
    await nodes.start(101, STANDALONE)
    await asyncio.gather(nodes.start(BROKER), nodes.start(102, AUTO_JOIN), nodes.start(103, AUTO_JOIN))
    lost = (await nodes.until_shown(voters))[101]["directory_id"]
    await nodes.stop(101)
    shutil.rmtree(nodes.home(101))
    await nodes.start(101, STANDALONE | {"controller.quorum.bootstrap.servers": nodes.address(102)})

    async def is_back() -> bool:
        return (await nodes.until_shown(voters))[101]["directory_id"] != lost

    await until(is_back)


async def test_new_controllers_that_list_fixed_voters_find_the_dynamic_quorum(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(discovery, "_FOUNDING_TIMEOUT", PATIENCE)
    await nodes.start(101, STANDALONE)
    await nodes.until_logged("quorum.voters")
    listed = {
        "controller.quorum.voters": ",".join(f"{each}@{nodes.address(each)}" for each in (101, 102, 103)),
        "controller.quorum.bootstrap.servers": "",
    }
    await asyncio.gather(nodes.start(BROKER), nodes.start(102, listed), nodes.start(103, listed))
    await nodes.until_shown({101: "voter", 102: "learner", 103: "learner"})


async def test_an_only_voter_reports_a_bootstrap_server_of_another_quorum(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(discovery, "_OTHER_QUORUMS_TIMEOUT", 2 * PATIENCE)
    await nodes.start(101, STANDALONE)
    await nodes.start(102, STANDALONE | {"controller.quorum.bootstrap.servers": nodes.address(102)})
    await nodes.until_logged("quorum.voters", 2)
    await nodes.stop(102)
    await nodes.start(102)
    (split,) = await nodes.until_logged("quorum.split")
    assert len(await nodes.until_logged("quorum.created", 2)) == 2
    assert split["peer"] == 101

    await nodes.stop(102)
    shutil.rmtree(nodes.home(102))
    await asyncio.gather(nodes.start(102), nodes.start(BROKER))
    await nodes.until_shown({101: "voter", 102: "learner"})
    assert await nodes.until_logged("quorum.split") == [split]


async def test_a_broker_looks_past_a_controller_that_knows_no_quorum(nodes: Nodes) -> None:
    await nodes.start(102)
    both = {"controller.quorum.bootstrap.servers": f"{nodes.address(102)},{nodes.address(101)}"}

    async def start_fixed_voter() -> None:
        await nodes.until_logged("controllers.not_found")
        await nodes.start(101)

    await asyncio.gather(nodes.start(BROKER, both), start_fixed_voter())
    assert (await nodes.quorum()).leader_id == 101


async def test_kafkas_requests_get_kafkas_errors(nodes: Nodes) -> None:
    named = {"controller.listener.names": "CONTROLLER"}
    await nodes.start(101, STANDALONE | named)
    await asyncio.gather(nodes.start(BROKER), nodes.start(102))
    await nodes.until_shown({101: "voter", 102: "learner"})
    quorum = await nodes.quorum()
    (voter,) = quorum.voters
    (learner, broker) = quorum.observers
    assert voter.listeners == (("CONTROLLER", HOST, nodes.plans[101].node_port),)
    assert (broker.node_id, broker.listeners) == (BROKER, ())
    assert broker.directory_id is not None
    assert 0 < broker.last_fetch_ms <= voter.last_fetch_ms

    listener = request_class(ApiKey.ADD_RAFT_VOTER).Listener("OTHER", "localhost", 1)
    first = {"cluster_id": None, "voter_id": 101, "voter_directory_id": voter.directory_id}
    second = {"cluster_id": None, "voter_id": 102, "voter_directory_id": learner.directory_id}
    add = ApiKey.ADD_RAFT_VOTER
    remove = ApiKey.REMOVE_RAFT_VOTER
    unregister = ApiKey.UNREGISTER_CONTROLLER
    patient = {"listeners": [listener], "timeout_ms": 60_000}
    for key, fields, code in (
        (add, second | patient | {"cluster_id": "another"}, ErrorCode.INCONSISTENT_CLUSTER_ID),
        (add, second | patient | {"voter_directory_id": None}, ErrorCode.INVALID_REQUEST),
        (add, second, ErrorCode.INVALID_REQUEST),
        (add, second | {"listeners": [listener], "voter_id": 9}, ErrorCode.REQUEST_TIMED_OUT),
        (add, first | patient, ErrorCode.DUPLICATE_VOTER),
        (remove, first, ErrorCode.VOTER_NOT_FOUND),
        (remove, second, ErrorCode.VOTER_NOT_FOUND),
        (add, second | patient, ErrorCode.NONE),
        (remove, second | {"voter_directory_id": uuid4()}, ErrorCode.VOTER_NOT_FOUND),
        (unregister, {"controller_id": 102}, ErrorCode.INVALID_REQUEST),
        (remove, second, ErrorCode.NONE),
        (unregister, {"controller_id": 102}, ErrorCode.NONE),
        (unregister, {"controller_id": 9}, ErrorCode.CONTROLLER_ID_NOT_REGISTERED),
    ):
        response = await nodes.ask(key, **fields)
        assert (response.error_code, response.error_message is None) == (code, not code), (key, fields)


async def test_an_uncommitted_change_is_not_reported_as_done(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    await nodes.start(101, STANDALONE)
    await nodes.start(BROKER)
    await nodes.until_shown({101: "voter"})
    (voter,) = (await nodes.quorum()).voters
    listener = request_class(ApiKey.ADD_RAFT_VOTER).Listener("OTHER", "localhost", 1)
    again = {"cluster_id": None, "voter_id": 101, "voter_directory_id": voter.directory_id}

    async def add(timeout_ms: int) -> ErrorCode:
        response = await nodes.ask(
            ApiKey.ADD_RAFT_VOTER, **again, listeners=[listener], timeout_ms=timeout_ms
        )
        return response.error_code

    assert await add(60_000) == ErrorCode.DUPLICATE_VOTER
    monkeypatch.setattr(QuorumDriver, "is_changing", True)
    assert await add(0) == ErrorCode.REQUEST_TIMED_OUT


@pytest.mark.parametrize(
    ("first", "reason"), [(None, "127.0.0.1"), ({}, "the quorum is static"), (STANDALONE, "cannot reach")]
)
async def test_a_controller_that_cannot_join_says_why(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, first: dict[str, str] | None, reason: str
) -> None:
    monkeypatch.setattr(quorum_entry, "REPORT_AFTER", 0.0)
    if first is not None:
        await nodes.start(101, first)
    await nodes.start(102, {"advertised.node.listener": nodes.address(103)})

    async def is_explained() -> bool:
        return any(reason in each["reason"] for each in await nodes.until_logged("quorum.not_joined"))

    await until(is_explained)


async def test_a_returning_voter_that_cannot_be_reached_holds_up_no_other_change(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    managers: list[VoterManager] = []
    register = VoterManager.register

    def noted(manager: VoterManager, handlers: Handlers) -> None:
        managers.append(manager)
        register(manager, handlers)

    monkeypatch.setattr(VoterManager, "register", noted)
    await nodes.start(101, STANDALONE)
    await asyncio.gather(nodes.start(BROKER), nodes.start(102, AUTO_JOIN), nodes.start(103, AUTO_JOIN))
    await nodes.until_shown(dict.fromkeys((101, 102, 103), "voter"))
    monkeypatch.setattr("metadata.roster.ALIVE_WITHIN", math.inf)  # so that silence ends no hold-up
    await nodes.stop(103)
    shutil.rmtree(nodes.home(103))
    await nodes.start(103, {"advertised.node.listener": f"{HOST}:{reserve_port()}"})

    async def is_settled() -> bool:
        """A link to the former address may be open for a moment after the greeting."""
        rosters = (each.roster() for each in managers)
        return any(each and each.learner(103) and not each.is_changing for each in rosters)

    await until(is_settled)


async def test_a_node_beyond_the_limit_of_learners_names_the_limit(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(
        "kraft.server.node.quorum_config", lambda config: replace(quorum_config(config), max_learners=1)
    )
    monkeypatch.setattr(quorum_entry, "REPORT_AFTER", 0.0)
    await nodes.start(101, STANDALONE)
    await asyncio.gather(nodes.start(BROKER), nodes.start(102))
    await nodes.until_shown({101: "voter", 102: "learner"})
    earlier = sum(each.message == "quorum.not_joined" for each in caplog.records)
    await nodes.start(103)

    async def names_limit() -> bool:
        return any(
            "64 learners" in each["advice"]
            for each in (await nodes.until_logged("quorum.not_joined"))[earlier:]
        )

    await until(names_limit)
