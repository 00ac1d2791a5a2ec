"""Identifies the sender of a telemetry request."""

from uuid import UUID

from coordinator.work import in_steps
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.monitoring.client_instances import ClientInstance
from kraft.server.broker.monitoring.otlp import LONGEST_TEXT
from kraft.server.broker.monitoring.subscriptions import wanted_of
from kraft.server.broker.network.dispatch import Request
from kraft.server.data_directories import id_text


def sender_of(context: BrokerContext, request: Request, instance_id: UUID) -> Steps[ClientInstance]:
    """The client's instance, with the subscriptions that match the client at present."""
    session = request.connection.session
    (software, release) = session.software
    (address, port) = session.address
    selectors = {
        "client_instance_id": id_text(instance_id.bytes),
        "client_id": (request.header.client_id or "")[:LONGEST_TEXT],
        "client_software_name": software[:LONGEST_TEXT],
        "client_software_version": release[:LONGEST_TEXT],
        "client_source_address": address,
        "client_source_port": str(port),
    }
    subscriptions = context.telemetry.subscriptions.of(context.metadata.image.configs)
    wanted = yield from in_steps(wanted_of(selectors, subscriptions))
    return context.telemetry.seen(instance_id, selectors, wanted, context.clock.monotonic())
