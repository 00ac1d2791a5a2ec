"""A verdict says no more than was seen, and a finding teaches."""

import pytest

from cli.chaos_app import lessons
from cli.chaos_app.comparison import Difference, Flaw
from cli.chaos_app.faults import FAULTS
from cli.chaos_app.habits import PATIENCE_SECONDS, Commits, Ending, Signs
from cli.chaos_app.report import junit_suite, report_blocks
from cli.chaos_app.traffic import Moment, Traffic
from cli.chaos_app.trial import replay_command
from cli.chaos_app.verdict import FaultResult, Finding, Outcome, TrialReport, doubt_about
from cli.terminal.tables import render
from tests.docs.snippets import ROOT

FINDING = Finding(
    flaw=Flaw.MISSING,
    summary="7 of 240 records of invoices are missing",
    difference=Difference(
        flaw=Flaw.MISSING, output="invoices", count=7, total=240, unit="record", samples=("a: \x1b",)
    ),
    story="Writes hang.",
    timeline=(Moment(1.0, 1, "writes", "1 record", "never arrives"), Moment(1.5, 2, "starts")),
    last_words=(),
    cause="It commits early.",
    remedy="Commit later.",
    command="kraft chaos app --fault strand -- billing",
)


def results(**outcomes):
    return [
        FaultResult(fault=name.replace("_", "-"), outcome=outcome, details="why")
        for name, outcome in outcomes.items()
    ]


def report(verdict, faults, **fields):
    return TrialReport(
        verdict=verdict,
        summary="so it is",
        guarantee="at-least-once",
        compared=("240 records of invoices",),
        faults=tuple(faults),
        seconds=9.0,
        **fields,
    )


@pytest.mark.parametrize(
    ("faults", "doubt"),
    [
        (results(strand=Outcome.SURVIVED, term=Outcome.SURVIVED, zombie=Outcome.NOT_FIRED), None),
        (results(term=Outcome.SURVIVED, strand=Outcome.NOT_APPLICABLE), None),
        (results(strand=Outcome.SURVIVED, zombie=Outcome.NOT_FIRED), "only 1 of 2 faults have fired"),
        (
            results(strand=Outcome.NOT_FIRED, term=Outcome.SURVIVED, zombie=Outcome.SURVIVED),
            "no fault that kills",
        ),
        (results(strand=Outcome.NOT_APPLICABLE), "none of these faults"),
        (
            [FaultResult(fault="strand", outcome=Outcome.UNCONFIRMED, finding=FINDING)],
            "strand has failed once",
        ),
    ],
)
def test_a_program_passes_only_on_enough_evidence(faults, doubt):
    found = doubt_about(faults)
    assert found is None if doubt is None else found.reason.startswith(doubt)


@pytest.mark.parametrize(
    ("signs", "ending"),
    [
        (Signs(has_read_all=True, commits=Commits.COMPLETE, matches=True, silence=0), Ending.MATCHED),
        (Signs(has_read_all=True, commits=Commits.DUE, matches=True, silence=0), None),
        (Signs(has_read_all=True, commits=Commits.DUE, matches=True, silence=1), Ending.MATCHED),
        (Signs(has_read_all=True, commits=Commits.COMPLETE, matches=False, silence=1), None),
        (Signs(has_read_all=True, commits=Commits.COMPLETE, matches=False, silence=2), Ending.SETTLED),
        (Signs(has_read_all=True, commits=Commits.DUE, matches=False, silence=40), None),
        (
            Signs(has_read_all=True, commits=Commits.DUE, matches=False, silence=PATIENCE_SECONDS),
            Ending.STUCK,
        ),
        (Signs(has_read_all=True, commits=Commits.NONE, matches=False, silence=6), Ending.SETTLED),
        (Signs(has_read_all=False, commits=Commits.NONE, matches=True, silence=40), None),
    ],
)
def test_a_slow_program_is_given_time(signs, ending):
    assert signs.ending() is ending


def test_a_finding_shows_fault_requests_records_cause_remedy_and_command():
    failed = FaultResult(fault="strand", outcome=Outcome.FAILED, details=FINDING.summary, finding=FINDING)
    assert render(report_blocks(report("missing", [failed])), styled=False).splitlines() == [
        "",
        "MISSING: 7 of 240 records of invoices are missing",
        "",
        "Fault      strand. Writes hang.",
        "Timeline    1.00 s  #1 writes         1 record  <- never arrives",
        "            1.50 s  #2 starts",
        r"Records    a: \x1b",
        "           and 6 more",
        "Cause      It commits early.",
        "Remedy     Commit later.",
        "Repeat     kraft chaos app --fault strand -- billing",
    ]


def test_passed_lists_the_faults_that_fired_and_the_others():
    faults = results(strand=Outcome.SURVIVED, term=Outcome.NOT_FIRED, zombie=Outcome.NOT_APPLICABLE)
    lines = render(report_blocks(report("passed", faults)), styled=False).splitlines()
    assert lines[4:6] == ["Survived   strand", "Not fired  term, zombie: why"]
    assert lines[-1].endswith("rebalance: left out by --fault")


def test_junit_never_shows_an_inconclusive_trial_as_green():
    suite = junit_suite(report("inconclusive", results(strand=Outcome.SURVIVED, term=Outcome.NOT_TRIED)))
    assert [suite.get(name) for name in ("tests", "failures", "errors", "skipped")] == ["3", "0", "1", "1"]


def test_the_requests_of_a_run_decide_the_lesson():
    traffic = Traffic(frozenset())
    assert lessons.likely_mistake("lose-leader", Flaw.MISSING, traffic) is lessons.IGNORED_ERROR
    traffic.weakest_acks = 1
    assert lessons.likely_mistake("lose-leader", Flaw.MISSING, traffic) is lessons.WEAK_ACKS
    assert lessons.likely_mistake("kill-after-commit", Flaw.MISSING, traffic) is lessons.EARLY_COMMIT
    traffic.has_skipped = True
    assert lessons.likely_mistake("kill-after-commit", Flaw.MISSING, traffic) is lessons.STARTS_AT_END


@pytest.mark.parametrize(
    ("names", "library"),
    [
        ({"rdkafka", "confluent-kafka-python"}, "With librdkafka:"),
        ({"kafka-python-3.0.1"}, "With kafka-python:"),
        ({"faststream-0.7.9", "aiokafka-0.15.0"}, "With FastStream:"),
        ({"producer-1", "apache-kafka-java"}, "With Java:"),
        ({"billing"}, ""),
    ],
)
def test_a_remedy_is_in_the_words_of_the_library(names, library):
    remedy = lessons.EARLY_COMMIT.remedy_for(names)
    assert remedy.removeprefix(lessons.EARLY_COMMIT.remedy).strip().partition(": ")[0] == library.rstrip(":")


def test_the_command_of_a_finding_has_only_its_fault():
    words = [
        "kraft",
        "chaos",
        "app",
        "--fault",
        "a,b",
        "--keep-going",
        "--check",
        "cat x",
        "--",
        "job",
        "--fault=c",
    ]
    assert replay_command(words, "term") == "kraft chaos app --check 'cat x' --fault term -- job --fault=c"


def test_the_guide_lists_the_faults_in_their_order():
    table = (
        (ROOT / "docs/chaos-app.md").read_text(encoding="utf-8").split("## The faults")[1].split("\n## ")[0]
    )
    assert [row.split("`")[1] for row in table.splitlines() if row.startswith("| `")] == list(FAULTS)
