"""The doctor's findings on mirrors, and the advice of other commands on mirrored topics."""

import pytest

from kafkawire.private import mirrors as calls
from kafkawire.private.mirrors import MirrorProblem, MirrorState, ProblemKind
from kraft.admin.operations.doctor.examination import apply_rules
from kraft.admin.operations.mirrors.status import merge_progress
from tests.admin.cluster.test_doctor_rules import evidence
from tests.admin.commands.clients.scenes import open_transaction
from tests.admin.queues.scenes import HOUR_MS, create_queue

NOW_MS = 100 * HOUR_MS
DOCTOR = "doctor --observe 0 --transaction-age 0 --max-lag 0"


def findings(state=MirrorState.MIRRORING, lag_ms=0, problems=(), stopped_ms=None, missed=(), **settings):
    mirror = calls.ListedMirror("old", calls.MirrorSource("a:1"), "id", calls.MirrorSettings(**settings))
    topic = calls.ListedTopic(
        "orders", "old", state, 2, ("id",), "", stopped_ms=stopped_ms, missed_tombstones=missed
    )
    share = calls.MirrorProgress((calls.PartitionProgress("orders", 0, 0, 5, 9, lag_ms),), (), problems)
    return apply_rules(evidence(mirrors=[merge_progress(mirror, [topic], {1: share})], now_ms=NOW_MS))


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"lag_ms": 1000}, []),
        ({"lag_ms": HOUR_MS}, ["warning mirror-lags"]),
        ({"missed": (0,)}, ["warning mirror-missed-tombstones"]),
        ({"is_paused": True}, ["note mirror-paused"]),
        ({"is_paused": True, "lag_ms": 2 * HOUR_MS}, ["warning mirror-paused"]),
        ({"state": MirrorState.STOPPING, "stopped_ms": NOW_MS - 1000}, []),
        ({"state": MirrorState.STOPPING, "stopped_ms": HOUR_MS}, ["critical mirror-promotion-stuck"]),
        ({"state": MirrorState.STOPPED, "stopped_ms": HOUR_MS, "lag_ms": HOUR_MS}, []),
        ({"state": MirrorState.PREPARING}, ["warning mirror-reversal-unfinished"]),
    ],
)
def test_each_state_has_its_finding(given, expected):
    assert [f"{finding.severity} {finding.rule}" for finding in findings(**given)] == expected


def test_problems_of_one_kind_are_one_finding_that_explains_the_lag():
    problems = [MirrorProblem(ProblemKind.PASSED, "gone", topic, 0) for topic in ("orders", "payments")]
    (finding,) = findings(lag_ms=HOUR_MS, problems=problems)
    assert (finding.rule, finding.subjects) == ("mirror-passed", ("orders-0: gone", "payments-0: gone"))
    assert "truncate old orders" in finding.advice
    assert "covers 1 of the 2 topics" in finding.advice


async def test_the_clients_of_a_mirrored_topic_count_from_its_promotion(troubled, offline_cli):
    async def rules() -> set[str]:
        found = (await offline_cli.run_json(DOCTOR, status=None))["findings"]
        return {
            finding["rule"]
            for finding in found
            if finding["rule"].startswith(("mirror-t", "group", "queue", "hang"))
        }

    await (await open_transaction(troubled.source, "checkout", "orders")).close()
    await troubled.copied(orders=4)
    await create_queue(troubled.copy, "resize", "orders")
    assert await rules() == {"mirror-topic-exists"}
    abort = await offline_cli.run(
        "transactions abort --topic orders --partition 0 --start-offset 3", status=1
    )
    assert "End the transaction at the source" in abort.stderr
    assert "read-only" in (await offline_cli.run("topics describe orders")).stdout
    for command in ("configs set --topic orders", "topics alter orders --config"):
        assert "at the source" in (await offline_cli.run(f"{command} segment.ms=1d", status=1)).stderr
    assert "read-only" in (await offline_cli.run("topics truncate orders", status=1)).stderr

    await troubled.promote("orders")
    assert await rules() == {"mirror-topic-exists", "group-stopped", "queue-without-workers"}
    assert "read-only" not in (await offline_cli.run("topics describe orders")).stdout
