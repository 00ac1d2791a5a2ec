"""The controller gives ids to joining nodes, and rotates the join token."""

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode
from metadata.controller import joining
from metadata.controller.commands.all_commands import UnregisterBroker
from metadata.controller.commands.join_commands import AdmitNode, RotateJoinToken
from metadata.levels import CLUSTER_VERSION
from metadata.records import FeatureLevelRecord, PeerEndpoint
from metadata.snapshot import decode_snapshot, encode_snapshot
from tests.metadata.conftest import Cluster, unchecked_cluster

X = PeerEndpoint("x", 9093)
Y = PeerEndpoint("y", 9093)


@pytest.fixture
def two() -> Cluster:
    return unchecked_cluster(1, 2)


def admit(cluster: Cluster, endpoint: PeerEndpoint, generation: int = 0, **more) -> int:
    return cluster.ask(AdmitNode(endpoint, generation, **more)).node_id


def test_each_address_gets_its_own_id_however_often_it_asks(two: Cluster) -> None:
    assert [admit(two, X), admit(two, Y), admit(two, X)] == [3, 4, 3]
    two.take_over()
    assert admit(two, Y) == 4
    two.register(3)
    assert two.image.admitted_nodes == {4: Y}


def test_the_id_of_a_controller_is_not_given_out(two: Cluster) -> None:
    assert admit(two, X, voter_ids=(1, 3)) == 4
    assert "controller" in two.refused(AdmitNode(Y, 0, wanted_id=3, voter_ids=(3,))).message


def test_an_id_never_passes_between_a_broker_and_a_sole_controller(two: Cluster) -> None:
    of_broker = two.image.brokers[2].node_endpoint
    assert admit(two, of_broker, is_only_controller=True) == 3
    assert admit(two, X, is_only_controller=True) == 4
    assert admit(two, X) == 5
    assert [admit(two, of_broker), admit(two, X, is_only_controller=True)] == [2, 4]
    assert "a broker" in two.refused(AdmitNode(of_broker, 0, wanted_id=2, is_only_controller=True)).message
    assert "a controller" in two.refused(AdmitNode(X, 0, wanted_id=4, has_data=True)).message


def test_a_sole_controller_records_its_new_address(two: Cluster) -> None:
    assert admit(two, X, is_only_controller=True) == 3
    assert admit(two, Y, wanted_id=3, has_data=True, is_only_controller=True) == 3
    assert two.image.controller_nodes == {3: Y}
    assert decode_snapshot(encode_snapshot(two.image)).controller_nodes == {3: Y}


def test_an_empty_disk_gets_the_id_of_its_address_unless_that_node_was_removed(two: Cluster) -> None:
    address = two.image.brokers[2].node_endpoint
    assert admit(two, address) == 2
    two.ask(UnregisterBroker(2))
    assert admit(two, address) == 3
    assert "was removed" in two.refused(AdmitNode(address, 0, wanted_id=2, has_data=True)).message


@pytest.mark.parametrize("is_fenced", [False, True])
def test_a_recycled_address_does_not_get_the_id_of_an_only_copy(two: Cluster, is_fenced: bool) -> None:
    address = PeerEndpoint("10.0.0.2", 9093)
    two.ask(replace(two.registration(2, same=True), node_endpoint=address))
    two.create("replicated", (2, 1))
    assert admit(two, address) == 2
    two.create("single", (2,))
    two.heartbeat(2, want_fence=is_fenced)
    error = two.refused(AdmitNode(address, 0))
    assert error.code is ErrorCode.DUPLICATE_BROKER_REGISTRATION, "the applicant waits"
    assert "copy of single-0" in error.message
    assert error.message.endswith("--node-id 2.")
    assert (admit(two, address, wanted_id=2), admit(two, X)) == (2, 3)
    two.ask(replace(two.registration(2, same=True), node_endpoint=Y))
    assert (admit(two, address), admit(two, Y)) == (4, 2)


def test_a_wanted_id_must_be_free_or_come_with_its_data(two: Cluster) -> None:
    assert admit(two, X, wanted_id=7) == 7
    assert "the node at x:9093" in two.refused(AdmitNode(Y, 0, wanted_id=7)).message
    two.refused(AdmitNode(Y, 0, wanted_id=2, has_data=True))
    two.heartbeat(2, want_fence=True)
    two.refused(AdmitNode(Y, 0, wanted_id=2))
    assert admit(two, Y, wanted_id=2, has_data=True) == 2


def test_a_rotation_ends_the_old_token_and_is_part_of_a_snapshot(two: Cluster) -> None:
    assert two.ask(RotateJoinToken(b"salt")).generation == 1
    assert "rotated" in two.refused(AdmitNode(X, 0)).message
    assert admit(two, X, 1) == 3
    assert decode_snapshot(encode_snapshot(two.image)) == two.image


def test_admissions_have_a_limit(two: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(joining, "MAX_ADMITTED", 1)
    assert admit(two, X) == admit(two, X)
    assert "never started" in two.refused(AdmitNode(Y, 0)).message


def test_a_cluster_below_the_level_writes_no_new_record(two: Cluster) -> None:
    two.inherit(FeatureLevelRecord(CLUSTER_VERSION, 0))
    for command in (AdmitNode(X, 0), RotateJoinToken(b"salt")):
        assert two.refused(command).code is ErrorCode.UNSUPPORTED_VERSION
