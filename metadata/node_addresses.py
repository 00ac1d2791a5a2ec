"""Lists the nodes of a cluster by the metadata: its brokers, and the controllers that have joined alone."""

from metadata.image import MetadataImage
from metadata.records import ControllerMark, PeerEndpoint


def sole_controllers(image: MetadataImage) -> dict[int, PeerEndpoint]:
    """The members that are only controllers, by ascending id. An unregistered controller is left out."""
    marks = image.controller_marks
    return {
        node_id: endpoint
        for node_id, endpoint in sorted(image.controller_nodes.items())
        if node_id not in marks or marks[node_id].mark is not ControllerMark.UNREGISTERED
    }


def node_endpoints(image: MetadataImage) -> dict[int, PeerEndpoint]:
    """The node listener of each node: first the sole controllers, then the brokers, each by ascending id.

    The further processes of a node are no nodes.
    """
    brokers = {
        node_id: broker.node_endpoint
        for node_id, broker in sorted(image.brokers.items())
        if broker.process_of is None
    }
    return sole_controllers(image) | brokers
