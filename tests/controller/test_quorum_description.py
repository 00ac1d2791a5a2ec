"""The learners that operators are shown."""

from uuid import UUID

from kraft.server.controller.quorum_description import present_learners
from kraft.server.quorum.status import QuorumStatus, VoterStatus
from kraft.server.quorum.voter_set import Voter
from metadata.image import MetadataImage


def test_a_stopped_node_is_no_learner_once_it_is_unregistered() -> None:
    links = {2: False, 3: True, 4: False}
    learners = tuple(VoterStatus.of(Voter(each, UUID(int=each)), is_linked=links[each]) for each in links)
    status = QuorumStatus(
        node_id=1,
        leader_id=1,
        term=1,
        high_watermark=0,
        next_offset=0,
        log_start_offset=0,
        voters=(),
        learners=learners,
    )
    image = MetadataImage(unregistered_brokers={2: 7, 3: 8})
    assert [each.node_id for each in present_learners(status, image)] == [3, 4]
