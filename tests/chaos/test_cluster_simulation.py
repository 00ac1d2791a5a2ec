"""Scripted histories of a whole cluster, and the command that runs them."""

import contextlib
import io
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from chaos.__main__ import app
from chaos.cluster import scenarios
from chaos.cluster.clients import limit_writers
from chaos.cluster.conditions import AUTOPILOT_KINDS, ClusterShape, draw_rates
from chaos.cluster.machines.disconnects import Disconnect
from chaos.cluster.machines.nodes import NodeProcess
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.simulation import ClusterHistory, ClusterResult, run_plan
from chaos.simulation.layers import run_seeds
from chaos.simulation.planting import Mutant
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.controller.endpoints import ControllerEndpoints
from metadata.levels import DEFAULT_LEVELS
from replication.partition import LocalReplica
from tests.chaos.children import chaos, in_a_child

pytestmark = pytest.mark.cluster

RESETS = 10
PAUSES = 8

FIRST_BATCH = " log recreated-0 at=1 0 epoch=0"
"""The trace line for a broker's first records of a recreated topic."""


def test_a_cluster_that_takes_no_record_does_not_hold(monkeypatch: pytest.MonkeyPatch) -> None:
    """A writer may give up during faults, but not on a healed or fault-free cluster."""
    append = LocalReplica.append

    def refuse_orders(partition: LocalReplica, *args: Any, **options: Any) -> Any:
        if partition.topic == TOPIC:
            raise KafkaError(ErrorCode.INVALID_RECORD)
        return append(partition, *args, **options)

    monkeypatch.setattr(LocalReplica, "append", refuse_orders)
    calm = next(seed for seed in range(100) if not draw_rates(Plan(seed).chance("climate")).every)
    rough = next(seed for seed in range(100) if draw_rates(Plan(seed).chance("climate")).every)
    problems = [next(run_seeds("cluster", seed, 1, jobs=1)).problem for seed in (calm, rough)]
    assert [problem is not None and problem.partition(",")[0] for problem in problems] == [
        "ViolationError: there was no fault",
        "KafkaError: INVALID_RECORD: orders-0: INVALID_RECORD",
    ]


@pytest.mark.simulation
def test_a_history_is_the_same_in_every_process() -> None:
    said = {
        chaos("sim", "--seed", "40", "--histories", "4", hash_seed=hash_seed).stdout.rsplit(",", 2)[0]
        for hash_seed in ("0", "4711")
    }
    assert len(said) == 1, said
    assert "4 histories, 0 failed, trace " in said.pop()


def test_a_trace_has_a_line_for_what_happens() -> None:
    ran = chaos("sim", "--seed", "2", "--trace")
    assert ran.returncode == 0
    lines = ran.stdout.splitlines()
    assert any(" fault " in line for line in lines)
    assert any(" commit orders-0 by=" in line for line in lines)
    assert any("node-1 broker.registered" in line for line in lines)
    assert "held" in lines[-1]


def test_a_trace_ends_quietly_when_its_reader_has_enough() -> None:
    command = [sys.executable, "-m", "chaos", "sim", "--seed", "2", "--trace"]
    root = Path(__file__).parents[2]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, cwd=root) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        assert b"Shape(" in process.stdout.readline()
        process.stdout.close()
        assert process.stderr.read() == b""
        assert process.wait() == -signal.SIGPIPE


def trace_with(clients: str) -> str:
    plan = Plan(0, length=40.0, scenario=scenarios.small_cluster({}, rare_clients=(clients,)))
    with contextlib.redirect_stdout(io.StringIO()) as trace:
        assert run_plan(plan, printed=True).problem is None
    return trace.getvalue()


def test_recreators_delete_and_recreate_their_topic() -> None:
    assert in_a_child(trace_with, "topic-recreators").count(FIRST_BATCH) > 2


@pytest.mark.simulation
def test_a_member_whose_session_expired_cannot_commit_its_transaction() -> None:
    """A zombie's offsets must be rejected.

    1. A copier polls and freezes.
    2. Another member takes over and copies the same records.
    3. The first copier wakes up, and a heartbeat reports its expiry.
    4. The first copier sends its offsets.
    """
    outcomes = run_seeds("cluster", 0, 4, jobs=1, scenario=scenarios.ZOMBIES)
    assert [outcome.problem for outcome in outcomes] == [None] * 4


def test_requests_at_their_limits_are_committed() -> None:
    trace = in_a_child(trace_with, "limit-writers")
    assert trace.count(f" commit {limit_writers.TOPIC}-0 ") == limit_writers.ROUNDS
    assert " commit __consumer_offsets-" in trace


def switched_features(seed: int) -> set[str]:
    """Run a history that must hold, and return the features that it has changed."""
    history = ClusterHistory(Plan(seed, scenario=scenarios.SWITCHED_FEATURES))
    assert history.run().held
    return history.image.features.keys() & DEFAULT_LEVELS.keys()


def test_no_record_is_lost_while_features_are_turned_off_and_on() -> None:
    assert in_a_child(switched_features, 0)


@pytest.mark.parametrize("name", ["LOST_MACHINES", "GROWING", "MOVING_SINGLES"])
def test_the_autopilot_comes_to_rest(name: str) -> None:
    (outcome,) = run_seeds("cluster", 0, 1, jobs=1, scenario=getattr(scenarios, name))
    assert isinstance(outcome, ClusterResult)
    assert outcome.problem is None
    assert set(outcome.kinds) & set(AUTOPILOT_KINDS)


def test_a_drained_replica_is_compared_after_compaction() -> None:
    (outcome,) = run_seeds("cluster", 0, 1, jobs=1, scenario=scenarios.DRAINS)
    assert isinstance(outcome, ClusterResult)
    assert outcome.problem is None
    assert "drain" in outcome.kinds
    assert dict(outcome.exercised)["compacted replicas compared"] == 3
    assert dict(outcome.exercised)["compacted internal replicas compared"] >= 3


def queue_figures(name: str) -> dict[str, int]:
    history = ClusterHistory(Plan(0, scenario=getattr(scenarios, name)))
    judgement = history.run()
    assert judgement.held, judgement.lines()
    return judgement.totals.of_queues()


@pytest.mark.parametrize("name", ["QUEUE_FAILOVERS", "DEPOSED_QUEUE_LEADERS"])
def test_a_queue_holds_through_failovers(name: str) -> None:
    assert in_a_child(queue_figures, name)["dead letters"] > 0


def test_no_task_runs_twice_during_maintenance() -> None:
    assert in_a_child(queue_figures, "QUEUE_MAINTENANCE")["deliveries"] > 0


@pytest.mark.parametrize("disconnect", Disconnect)
def test_a_healthy_majority_takes_writes_under_each_disconnect(disconnect: Disconnect) -> None:
    scenario = scenarios.small_cluster({}, producers=0, trial_disconnects=(disconnect,))
    (outcome,) = run_seeds("cluster", 0, 1, jobs=1, scenario=scenario)
    assert isinstance(outcome, ClusterResult)
    assert outcome.problem is None
    role = "follower" if disconnect is Disconnect.CLIENTS else "leader"
    assert f"writes under a disconnect of a {role}: {disconnect.value}" in dict(outcome.exercised)


def test_coverage_counts_faults_and_checks() -> None:
    lines = chaos("sim", "--seed", "2", "--coverage").stdout.splitlines()
    counted = [line.split(maxsplit=2)[2] for line in lines[1:-1]]
    assert "replicas compared" in counted
    assert any(name.startswith("fault ") for name in counted)


def test_what_is_left_out_does_not_happen() -> None:
    ran = chaos("sim", "--seed", "2", "--trace", "--without", "kill,writer-0")
    assert ran.returncode == 0
    assert " fault kill#" not in ran.stdout


def idle(controllers: int, seed: int = 0) -> ClusterHistory:
    """A cluster that serves, without clients or faults."""
    history = ClusterHistory(Plan(seed, scenario=scenarios.small_cluster({}, controllers=controllers)))
    for machine in history._machines.values():
        machine.start()
    history._await("the cluster does not come up", 30.0, history._serves)
    return history


def active_controller(history: ClusterHistory) -> NodeProcess:
    processes = [machine.process for machine in history._machines.values() if machine.process is not None]
    return next(each for each in processes if each.member is not None and each.member.service.active)


def fencings_after_resets() -> int:
    """Count a broker's fencings when the only fault is repeated resets of its active controller link."""
    history = idle(controllers=1)
    fencings = 0
    for _ in range(RESETS):
        history._run_for(1.137)  # vary the time since the last heartbeat
        before = history.image.brokers
        history._streams.reset(1, active_controller(history).node_id)
        history._run_for(1.0)
        fencings += history.image.brokers is not before
    return fencings


def fencings_while_the_controller_is_paused() -> int:
    """Count broker fencings when the only controller is paused, including its links."""
    return fencings_by_pauses(controllers=1)


def fencings_while_one_of_three_controllers_is_paused() -> int:
    """Count broker fencings when the active controller of three is paused."""
    return fencings_by_pauses(controllers=3, seed=3)  # this seed has an election that is quick enough


def fencings_by_pauses(controllers: int, seed: int = 0) -> int:
    history = idle(controllers, seed)
    fencings = 0
    for number in range(PAUSES):
        history._run_for(1.137 + 0.9 * number / PAUSES)  # pause in each phase of the heartbeat interval
        before = history.image.brokers
        active = active_controller(history)
        active.loop.pause()
        history._run_for(8.0)
        active.loop.resume()
        history._run_for(2.0)
        fencings += history.image.brokers is not before
    return fencings


def records_missed_behind_a_controller_that_is_disconnected() -> int:
    """Count the metadata records that a connected broker misses while a controller has lost its peers."""
    history = idle(controllers=3)
    active = active_controller(history).node_id
    missed = 0
    for disconnected in sorted({101, 102, 103} - {active}):
        history._streams.reset(1, active)  # the broker may pick any other controller
        history._run_for(2.0)
        for other in sorted({101, 102, 103} - {disconnected}):
            history._streams.disconnect(disconnected, other)
            history._streams.disconnect(other, disconnected)
        history._run_for(2.0)
        history._machines[2].process.loop.pause()  # type: ignore[union-attr]
        history._run_for(6.0)
        broker = history._machines[1].process.broker  # type: ignore[union-attr]
        missed += history.image.offset - broker.metadata.image.offset  # type: ignore[union-attr]
        history._machines[2].process.loop.resume()  # type: ignore[union-attr]
        history._streams.heal_all()
        history._run_for(5.0)
    return missed


@pytest.mark.parametrize(
    "harm",
    [
        fencings_after_resets,
        fencings_while_the_controller_is_paused,
        fencings_while_one_of_three_controllers_is_paused,
        records_missed_behind_a_controller_that_is_disconnected,
    ],
)
def test_little_is_lost_of_a_controller(harm: Callable[[], int]) -> None:
    assert in_a_child(harm) == 0


def test_a_new_controller_knows_live_brokers_by_their_links(monkeypatch: pytest.MonkeyPatch) -> None:
    """With the default election timeouts, the successor is active before brokers notice the pause."""
    monkeypatch.setattr(ClusterShape, "quorum", staticmethod(dict))
    assert in_a_child(fencings_while_one_of_three_controllers_is_paused) == 0
    bug = Mutant("open links prove no life", ((ControllerEndpoints, "link_opened", lambda *_: None),))
    with bug.applied():
        assert in_a_child(fencings_while_one_of_three_controllers_is_paused) > 0


@pytest.mark.parametrize("option", [("sim", "--seed"), ("mutants", "--first")])
@pytest.mark.parametrize("seed", ["seven", "", "-1", "1.5", "0x10", "1" * 19])
def test_a_seed_that_is_no_number_is_one_line(option: tuple[str, str], seed: str) -> None:
    ran = CliRunner().invoke(app, [*option[:1], f"{option[1]}={seed}"])
    assert ran.exit_code == 2
    assert ran.stdout == ""
    assert ran.stderr == f"error: {option[1]} {seed}: is not a whole number. Use 0 or a positive integer.\n"


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (
            ("sim", "--layer", "nothing"),
            "'nothing' is not one of cluster, damage, defaults, losses, operations, replication, quorum",
        ),
        (("sim", "--histories", "0"), "'--histories'"),
        (("sim", "--trace", "--histories", "3"), "for one history"),
        (("mutants", "--only", "nothing"), "'nothing' is neither a planted bug nor a layer"),
    ],
)
def test_bad_input_is_named_in_a_line(arguments: tuple[str, ...], complaint: str) -> None:
    ran = chaos(*arguments)
    assert ran.returncode == 2
    assert complaint in " ".join(ran.stderr.replace("│", " ").split())
    assert "Traceback" not in ran.stderr
