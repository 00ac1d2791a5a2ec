"""The rule by which a broker serves records over HTTP: the API, and the catalog of Iceberg tables."""

from typing import Final

from kraft.server.broker.broker import BrokerServer
from kraft.server.http_api.errors import RestError
from kraft.server.security.http_callers import HttpCallers
from metadata.image import BrokerState
from metadata.levels import Level, allows

ENABLE_KEY: Final = "http.api.enable"


def check_open(broker: BrokerServer, callers: HttpCallers, *, is_stopping: bool = False) -> None:
    """Raise RestError unless the broker serves such requests now."""
    image = broker.metadata.image
    own = image.brokers.get(broker.context.node_id)
    # A record that a stopping broker takes may end with an unknown outcome.
    is_leaving = own is None or own.state is BrokerState.SHUTTING_DOWN
    if is_leaving or not broker.serving or is_stopping:
        raise RestError(503, "This broker is not serving requests now. Try another.", {"Retry-After": "1"})
    is_on = broker.context.configuration.current_value(image, ENABLE_KEY)
    if is_on is None and not callers.has_logins():
        reason = f"The HTTP API is off, since the cluster has no logins. Set {ENABLE_KEY}=true to enable it."
        raise RestError(403, reason)
    if is_on is None and callers.lacks_tls():
        reason = "The HTTP API is off, since clients have TLS and node.listener has none."
        raise RestError(403, f"{reason} Give node.listener TLS, or set {ENABLE_KEY}=true.")
    if is_on is False:
        raise RestError(403, f"The HTTP API is off: {ENABLE_KEY} is false.")
    if not allows(image, Level.SCHEMAS):
        reason = f"The HTTP API needs cluster.version {Level.SCHEMAS:d}. Run `kraft features upgrade`."
        raise RestError(503, reason)
