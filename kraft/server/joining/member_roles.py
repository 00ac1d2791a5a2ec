"""The running roles of a member, and what the keepers of its files need from them."""

from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.controller.quorum_member import QuorumMember


class MemberRoles:
    """A controller, a broker, or both. `client` leads to the active controller."""

    def __init__(
        self, controller: QuorumMember | None, broker: BrokerServer | None, client: ControllerClient
    ) -> None:
        self.controller = controller
        self.broker = broker
        self.client = client
        self.metadata = MetadataCache() if broker is None else broker.metadata
        if broker is None and controller is not None:
            self.metadata.publish(controller.service.image)
            controller.on_state_changed.append(self.metadata.publish)

    @property
    def is_current(self) -> bool:
        """Whether this node has caught up with the metadata, and still follows them."""
        if self.broker is not None:
            return self.broker.serving
        return self.controller is not None and self.controller.has_current_metadata

    @property
    def is_voter(self) -> bool:
        return self.controller is not None and self.controller.is_voter

    @property
    def voter_count(self) -> int:
        """The size of the quorum. A node that is only a broker has a link to each voter."""
        if self.controller is None:
            return len(self.client.peers)
        return len(self.controller.driver.voters.ids)
