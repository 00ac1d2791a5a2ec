"""Produces, reads and works on queues for callers without a Kafka client. docs/http.md is the manual.

The broker that gets a request runs an ordinary Kafka client for the caller (`clients`). That client's
connections have no sockets: `relay` leads them to each broker's dispatcher, as the caller's principal and
address. So ACLs, quotas, limits and the audit log apply as on the Kafka port.

`consumers` has the consumer instances, each with a client of its own.

`table` lists the routes, and `api` serves them. An idle node imports only `node_routes`.
"""

from typing import Final

RELAY_CHANNEL: Final = "http.relay"
FINISH_CALL: Final = "http.finish"
