"""A trial's output: the live view, plain lines and final figures."""

import dataclasses
from pathlib import Path
from typing import Any, cast

import pytest
from rich.console import Console

from chaos.harness.account import run_record
from chaos.harness.clients.journal import parse_line
from chaos.harness.clients.observations import Observations
from chaos.harness.command import RunText, parse_options
from chaos.harness.interruptions import Interruptions
from chaos.harness.picture import Scene, picture, status_line
from chaos.harness.run import Run
from chaos.harness.schedule import InjectedFault, Schedule
from chaos.harness.stage import Stage
from chaos.harness.trial import judge, keep_evidence
from chaos.harness.verdict import failovers, held, verdict_lines
from chaos.harness.watcher import CONTROLLER, ObservedElection, RunWatcher
from chaos.judge.anomalies import check
from chaos.judge.history import Event, Outcome, Polled, Read, ReadBack, Sent, Settled
from chaos.judge.history_file import read_history
from chaos.report.report import Verdict, verdict_of
from kraft.client.cluster import ClusterClient, Partition
from kraft.launch.local_cluster import LocalCluster, plan_cluster


@pytest.fixture
def scene(tmp_path: Path) -> Scene:
    observations = Observations()
    for line in (
        "S 100.5 t 0 1 0 10 -1 -1",
        "D 100.75 a 0 10 0",
        "S 101.0 t 1 1 10 10 -1 -1",
        "D 103.5 u 10 10 -1",
        "P 100.9 1 1 -1 t,0,0,0,10",
    ):
        observations.take("producer-kraft", parse_line(line))
    watcher = RunWatcher(ClusterClient("127.0.0.1:1"))
    watcher.controller = 101
    watcher.partitions = {("t", 0): Partition(0, 2, 5, (1, 2, 3), (2, 3), ())}
    watcher.elections = [
        ObservedElection(101.0, CONTROLLER, 102, 101, 7),
        ObservedElection(110.0, "t-0", 1, 2, 5),
    ]
    stage = Stage(LocalCluster(plan_cluster(3, 3, tmp_path, 9092)), *[cast(Any, None)] * 3, [], [])
    schedule = Schedule(stage, ["kill"], seed=1, every=5.0)
    schedule.faults = [
        InjectedFault("kill", 100.9, "node 102, the active controller", [102], 103.0, 104.5),
        InjectedFault("pause", 105.0, "node 3, a leader", [3]),
    ]
    schedule.present = "pause: node 3, a leader"
    return Scene(100.0, 20, observations, watcher, schedule, "hurting")


def test_the_picture_shows_what_is_broken_and_what_flows(scene: Scene) -> None:
    console = Console(width=110, record=True, file=open("/dev/null", "w"))  # noqa: SIM115
    console.print(picture(scene, 101.5))
    shown = console.export_text()
    console.file.close()
    for text in (
        "hurting  2 s   pause: node 3, a leader",
        "acknowledged 10 of 20 at 10/s   read 10 at 10/s",
        "controller 101   leaders 2: 1   not in sync 1",
        "producer-kraft",
        "0.9 s  kill: node 102, the active controller, healed after 2.1 s, in sync after 1.5 s more",
        "1.0 s  controller 102 → 101",
        "10.0 s  leader of t-0 1 → 2",
    ):
        assert text in shown, shown


def test_without_a_terminal_it_is_a_line(scene: Scene) -> None:
    assert status_line(scene, 101.5) == (
        "    1.5 s  hurting  acknowledged 10 of 20 (10/s)  read 10 (10/s)  faults 2  elections 2"
    )


def test_a_fault_during_which_somebody_else_took_over_is_a_failover(scene: Scene) -> None:
    scene.schedule.faults[1].recovered = 107.5
    assert failovers(scene) == 1
    scene.schedule.faults[1].recovered = 108.5
    assert failovers(scene) == 2


def test_an_election_counts_for_one_fault_only(scene: Scene) -> None:
    scene.watcher.elections = [ObservedElection(105.5, "t-0", 1, 2, 5)]
    assert failovers(scene) == 1


@pytest.mark.parametrize(
    ("wanted", "said"), [(2, "passed"), (3, "inconclusive: only 2 of 3 failovers in 60 s")]
)
def test_a_run_needs_the_failovers_that_were_asked_for(scene: Scene, tmp_path: Path, wanted, said) -> None:
    text = RunText("3+3", "kill", "1m", "8s", "7", "produce", None, secure=True, failovers=wanted)
    run = Run(parse_options(text, None, tmp_path / "out", keep=False), tmp_path, Console(), scene)
    *_, command, word = verdict_lines(run, check(READ_BACK))
    assert command.endswith(f" --failovers {wanted} --secure")
    assert word.startswith(said)


def test_the_figures_end_with_the_command_and_the_verdict(scene: Scene, tmp_path: Path) -> None:
    text = RunText("3+3", "kill,pause", "1m", "8s", "7", "produce", None)
    run = Run(parse_options(text, None, tmp_path / "out", keep=False), tmp_path, Console(), scene)
    scene.schedule.faults[1].recovered = 109.0
    run.tracebacks = ["broker-1"]
    judgement = check(READ_BACK)
    *_, traceback, faults, command, word = verdict_lines(run, judgement)
    assert traceback == "tracebacks in the logs of broker-1"
    assert faults == "faults injected: kill, pause"
    assert command == (
        "seed 7: kraft chaos run --nodes 3+3 --nemesis kill,pause --for 1m --every 8s --seed 7 "
        "--records 30000 --workload produce"
    )
    assert word.startswith("NODES HAD INTERNAL ERRORS")
    run.tracebacks = []
    assert [*verdict_lines(run, judgement)][-1].startswith("passed")
    run.differing = ["t-0 of broker-1 and broker-2 differ at byte 4"]
    *lines, word = verdict_lines(run, judgement)
    assert word == "THE CLUSTER VIOLATED ITS GUARANTEES"
    assert run.differing[0] in lines


READ_BACK = [
    Sent("p", 0.0, 1, "t", 0, 0),
    Settled("p", 0.0, 1, Outcome.ACKNOWLEDGED, 0),
    Polled("c", 0.0, 0, (Read("t", 0, 0, 1),)),
    ReadBack("c", 0.0, "t", 0, 1),
]


@pytest.mark.parametrize(
    ("how", "events", "verdict", "said"),
    [
        ({}, READ_BACK, Verdict.HELD, "passed"),
        ({"failure": "interrupted"}, READ_BACK, Verdict.INTERRUPTED, "not finished: interrupted"),
        ({}, READ_BACK[:-1], Verdict.INCONCLUSIVE, "inconclusive: 1 partitions were not read back"),
        ({}, READ_BACK[:1], Verdict.INCONCLUSIVE, "inconclusive: no record was acknowledged"),
        ({"scene": None}, READ_BACK, Verdict.INCONCLUSIVE, "inconclusive: no fault was injected"),
        ({"differing": ["t-0 differs"]}, READ_BACK, Verdict.BROKEN, "THE CLUSTER VIOLATED ITS GUARANTEES"),
        ({"tracebacks": ["broker-1"]}, READ_BACK, Verdict.BROKEN, "NODES HAD INTERNAL ERRORS"),
        ({"needless_failovers": ["a new term"]}, READ_BACK, Verdict.BROKEN, "THE CLUSTER FAILED OVER"),
        ({"starved": ["a read waited for 9.0 s"]}, READ_BACK, Verdict.BROKEN, "A CLIENT STARVED"),
        ({}, READ_BACK[:2] + READ_BACK[3:], Verdict.BROKEN, "THE CLUSTER VIOLATED ITS GUARANTEES"),
    ],
)
@pytest.mark.cluster  # the report asks git for the commit
def test_report_and_last_line_say_held_only_for_a_checked_run(
    how: dict[str, Any], events: list[Event], verdict: Verdict, said: str, scene: Scene, tmp_path: Path
) -> None:
    text = RunText("3+3", "kill", "1m", "8s", "7", "produce", None)
    run = Run(parse_options(text, None, tmp_path / "out", keep=False), tmp_path, Console(), scene)
    run = dataclasses.replace(run, **how)
    judgement = check(events)
    assert [*verdict_lines(run, judgement)][-1].startswith(said)
    assert verdict_of(run_record(run, judgement))[0] is verdict
    assert held(run, judgement) == (verdict is Verdict.HELD)


@pytest.mark.cluster  # the report asks git for the commit
def test_a_report_names_only_the_faults_that_were_injected(scene: Scene, tmp_path: Path) -> None:
    text = RunText("3+3", "bit-flip,kill,pause", "1m", "8s", "7", "produce", None)
    run = Run(parse_options(text, None, tmp_path / "out", keep=False), tmp_path, Console(), scene)
    judgement = check(READ_BACK)
    record = run_record(run, judgement)
    assert record.title == "3+3 nodes under kill, pause"
    assert record.omitted_faults == ("bit-flip",)
    assert "faults not injected: bit-flip. A longer --for reaches them." in verdict_lines(run, judgement)


def test_the_evidence_of_a_failed_run_is_kept(tmp_path: Path) -> None:
    clients = tmp_path / "data" / "clients"
    nodes = tmp_path / "data" / "nodes"
    clients.mkdir(parents=True)
    nodes.mkdir()
    (nodes / "broker-1.log").write_text("all is well")
    journal = clients / "producer-kraft.journal"
    journal.write_text("S 1.0 t 0 1 0 1 -1 -1\nD 2.0 a 0 1 0\n")
    (clients / "read-back.journal").write_text("R 3.0 t 0 1\n")
    text = RunText("3+3", "kill", "1m", "8s", "7", "produce", None)
    run = Run(parse_options(text, None, tmp_path / "out", keep=False), tmp_path / "data", Console())
    run.journals = [journal, clients / "read-back.journal"]
    judgement = judge(run, Interruptions())
    assert [kind.value for kind in judgement.counts] == ["lost write"]
    assert [*verdict_lines(run, judgement)][-1] == "THE CLUSTER VIOLATED ITS GUARANTEES"
    keep_evidence(run, tmp_path / "evidence")
    kept = {path.name for path in (tmp_path / "evidence").iterdir()}
    assert kept == {"broker-1.log", "producer-kraft.journal", "read-back.journal", "history.jsonl"}
    assert check(read_history(tmp_path / "evidence" / "history.jsonl")).counts == judgement.counts
