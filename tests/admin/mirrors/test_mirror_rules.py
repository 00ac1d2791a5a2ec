"""The obstacles to a promotion, the search for a difference, and the login of a source."""

from itertools import combinations_with_replacement

import pytest
from msgspec.structs import replace

from kafkawire.private.mirrors import (
    TOPIC_DUTY,
    GroupProgress,
    GroupState,
    ListedMirror,
    ListedTopic,
    MirrorProblem,
    MirrorProgress,
    MirrorSettings,
    MirrorSource,
    MirrorState,
    OffsetDifference,
    PartitionProgress,
    ProblemKind,
    RangeComparison,
    TokenIssuer,
)
from kraft.admin.operations.mirrors.comparison import find_common_end
from kraft.admin.operations.mirrors.obstacles import find_caveats, find_obstacles
from kraft.admin.operations.mirrors.source import mirror_source, source_warnings
from kraft.admin.operations.mirrors.status import merge_progress
from kraft.admin.operations.target import Target
from kraft.admin.operations.tokens import ENDPOINT
from kraft.client.security.stores import pem_blocks
from kraft.credentials.certificates import Validity, issue_client, make_authority

COMPLETE = PartitionProgress("a", 0, 0, 5, 5, 0)
STALE = GroupProgress("g", GroupState.BEHIND, ("a", "b"), differences=(OffsetDifference("a", 0, 1, 5),))
ADDRESS = {"bootstrap.servers": "localhost:9092"}


def status_of(*partitions, gaps=(), **more):
    """A mirror of the topics `a` and `b`, of which `b` is complete."""
    mirror = ListedMirror("old", MirrorSource("localhost:9092"), "id", MirrorSettings())
    topics = [ListedTopic(name, "old", MirrorState.MIRRORING, 1, ("id",), "") for name in "ab"]
    shares = {
        1: MirrorProgress(partitions, **more),
        2: MirrorProgress((replace(COMPLETE, topic="b"),), **more),
    }
    return merge_progress(mirror, topics, shares, gaps)


@pytest.mark.parametrize(
    ("status", "lag", "words"),
    [
        (status_of(), None, "no leader reports a-0"),
        (status_of(replace(COMPLETE, source_end=None)), None, "is unknown"),
        (status_of(replace(COMPLETE, source_end=7)), 2, "lacks 2 records"),
        (status_of(replace(COMPLETE, source_end=4)), 0, "is ahead"),
        (status_of(replace(COMPLETE, open_transaction=0)), 0, "is open"),
        (status_of(COMPLETE, groups=(GroupProgress("g", GroupState.BEHIND, ("a",)),)), 0, "offsets of g"),
        (status_of(COMPLETE, groups=(STALE,)), 0, "a-0 at 1 here and at 5 there"),
        *(
            (status_of(COMPLETE, problems=(MirrorProblem(kind, "why", "a", 0),)), 0, "a-0: why")
            for kind in ProblemKind
        ),
    ],
)
def test_an_obstacle_holds_up_only_its_own_topic(status, lag, words):
    (obstacle,) = find_obstacles(status)
    assert words in obstacle.reason
    assert (status.lag, find_obstacles(status, ["a"]), find_obstacles(status, ["b"])) == (
        lag,
        (obstacle,),
        (),
    )


def test_a_silent_broker_or_a_problem_of_the_mirror_holds_up_each_topic():
    status = status_of(COMPLETE, gaps=("silent",), problems=(MirrorProblem(ProblemKind.LOGIN, "refused"),))
    assert [obstacle.reason for obstacle in find_obstacles(status, ["b"])] == ["refused", "silent"]


@pytest.mark.parametrize(
    ("left", "is_held_up"),
    [
        ([(0, 1), (TOPIC_DUTY, 2)], False),
        ([(0, 1), (TOPIC_DUTY, 1, 2)], True),
        ([(TOPIC_DUTY, 0), (TOPIC_DUTY, 1)], True),
    ],
)
def test_a_duty_that_each_broker_leaves_to_others_holds_up_the_promotion(left, is_held_up):
    mirror = ListedMirror("old", MirrorSource("localhost:9092"), "id", MirrorSettings())
    topic = ListedTopic("a", "old", MirrorState.MIRRORING, 1, ("id",), "")
    shares = {n: MirrorProgress((COMPLETE,), left_to_others=duties) for n, duties in enumerate(left)}
    obstacles = find_obstacles(merge_progress(mirror, [topic], shares))
    reason = "no broker has compared some of the groups or topics yet"
    assert [obstacle.reason for obstacle in obstacles] == [reason] * is_held_up


def test_repeated_tasks_and_blind_spots_are_named_and_hold_up_nothing():
    queues = tuple(
        GroupProgress(name, GroupState.SYNCED, ("a",), is_queue=True, repeated_tasks=count)
        for name, count in (("exact", 0), ("mail", 300), ("old", None))
    )
    status = status_of(COMPLETE, groups=queues, blind_spots=("hidden",))
    mail, old, hidden = find_caveats(status, status.topics)
    assert "mail may run 300 tasks again" in mail
    assert "old may run an unknown number" in old
    assert (hidden, find_obstacles(status)) == ("hidden", ())
    assert list(find_caveats(status, status.select(["b"]))) == ["hidden"]


def test_stale_keys_are_named_and_hold_up_nothing():
    status = status_of(COMPLETE)
    status = replace(status, topics=(replace(status.topics[0], missed_tombstones=(0,)),))
    (caveat,) = find_caveats(status, status.topics)
    assert caveat.startswith("a-0 may keep keys that the source has deleted")
    assert find_obstacles(status) == ()


async def test_a_common_end_is_proven_unless_compaction_hides_it():
    """A log is drawn with a sign for each offset: = is equal, x differs, and ? is deleted or compacted."""
    for deleted, equal, hidden, end in combinations_with_replacement(range(9), 4):
        log = "?" * deleted + "=" * (equal - deleted) + "?" * (hidden - equal) + "x" * (end - hidden)

        async def probe(offset, log=log):
            return RangeComparison(offset, equal=int(log[offset] == "="), differs=log[offset] == "x")

        assert await find_common_end(probe, end) == (hidden, not log[:hidden].endswith("?")), log


async def test_files_and_directories_are_inlined(tmp_path):
    authority = make_authority("company", Validity.days(1))
    identity = issue_client(authority, "mirror", Validity.days(1)).pem
    (tmp_path / "0123abcd.0").write_text(authority.certificate_pem)
    (tmp_path / "client.pem").write_text(identity)
    files = {"ssl.ca.location": str(tmp_path), "ssl.keystore.location": str(tmp_path / "client.pem")}
    source = await mirror_source(Target(ADDRESS | files))
    assert (source.uses_tls, source.mechanism) == (True, "")
    assert pem_blocks(source.authorities) == pem_blocks(authority.certificate_pem)
    assert {*pem_blocks(source.identity)} == {*pem_blocks(identity)}


async def test_a_delegation_token_comes_from_jaas():
    module = "org.apache.kafka.common.security.scram.ScramLoginModule"
    settings = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.jaas.config": f'{module} required username="id" password="hmac" tokenauth="true";',
    }
    source = await mirror_source(Target(ADDRESS | settings))
    assert (source.uses_tls, source.username, source.password) == (False, "id", "hmac")
    assert "does not renew" in source_warnings(source)[0]


async def test_an_oauth_endpoint_is_stored_and_not_asked():
    url = "https://localhost/token"
    settings = {ENDPOINT: url, "sasl.oauthbearer.client.id": "a", "sasl.oauthbearer.client.secret": "b"}
    source = await mirror_source(Target(ADDRESS | settings))
    assert (source.issuer, source.password, source_warnings(source)) == (TokenIssuer(url, "YTpi"), "", ())
