"""Each invariant of docs/design/mirrors.md stops a wrong act."""

import pytest
from msgspec.structs import replace

from coordinator.group.commands import NewOffset
from kafkawire.private.mirrors import RegistryEntry
from kraft.server.broker.mirrors import access_sync, group_sync, schema_sync
from logstore.invariants import ViolatedInvariantError
from metadata.controller.commands.acl_commands import AclCreation
from metadata.controller.commands.mirror_commands import StopMirrorTopics
from metadata.controller.invariants import violations
from tests.replication.test_mirrored_partitions import Mirrored, batch


def promoted_copy():
    bench = Mirrored()
    bench.answer(batch(0, b"a"), end=1)
    bench.replicate()
    bench.order(StopMirrorTopics("old"))
    bench.report(stop_offset=bench.stop())
    return bench


def test_a_promoted_topic_takes_no_batch_of_the_source():
    bench = promoted_copy()
    with pytest.raises(ViolatedInvariantError, match="only a read-only topic takes batches"):
        bench.replica.append_with_offsets(bytearray(batch(1, b"late")), bench.now)
    assert bench.offsets(1) == [0]


def test_a_copy_deletes_no_record_that_its_source_has():
    bench = Mirrored()
    bench.answer(batch(0, b"a"), end=1)
    bench.replicate()
    with pytest.raises(ViolatedInvariantError, match="only records that its source has deleted"):
        bench.copy._delete_before(1)
    assert bench.replica.log.requested_start == 0


def test_a_mirror_does_not_truncate_a_promoted_topic():
    def violations_of_a_truncation(bench):
        record = replace(bench.mirrored, cuts={0: 0}, cut_epoch=bench.replica.leader_epoch + 1)
        return [violation.invariant for violation in violations(bench.image, [record], bench.image)]

    assert violations_of_a_truncation(Mirrored()) == []
    assert violations_of_a_truncation(promoted_copy()) == [
        "a mirror truncates only a topic that already refuses producers"
    ]


def test_a_mirror_deletes_neither_the_clusters_own_acl_nor_an_acl_of_the_source():
    acl = AclCreation(2, "orders", 3, "User:billing", "*", 3, 3)
    copied = {access_sync._digest(acl)}
    access_sync._check_deletable([acl], at_source=set(), own=copied)
    for at_source, own in (({acl}, copied), (set(), set())):
        with pytest.raises(ViolatedInvariantError, match="only its own ACLs and quotas"):
            access_sync._check_deletable([acl], at_source, own)


def test_a_mirror_deletes_neither_an_offset_in_another_topic_nor_an_offset_of_the_source():
    partitions = {("orders", 0)}
    group_sync._check_deletable("billing", partitions, topics={"orders"}, at_source=[])
    for topics, at_source in (({"other"}, []), ({"orders"}, [NewOffset("orders", 0, 5)])):
        with pytest.raises(ViolatedInvariantError, match="only positions in its own topics"):
            group_sync._check_deletable("billing", partitions, topics, at_source)


def test_a_mirror_deletes_no_schema_of_the_source():
    version = RegistryEntry("orders-value", version=1, schema_id=7)
    schema_sync._check_deleted_at_source(version, set())
    with pytest.raises(ViolatedInvariantError, match="no schema and no config that its source has"):
        schema_sync._check_deleted_at_source(version, {version})
