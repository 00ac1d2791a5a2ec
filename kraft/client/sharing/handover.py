"""Opens the connection to which a share session moves before its login expires.

A broker that refuses a re-authentication closes the connection, and so releases the session's records. Amazon
MSK refuses whenever the principal has changed, as it does with each new credential of EKS Pod Identity. A
share session therefore changes its connection instead:

1. A new connection logs in, while the old connection goes on.
2. Between two requests, the member opens a share session on the new connection. The broker replaces the
   member's old session, and the member keeps its records. Apache Kafka does the same.
3. After the broker's response, the old connection is closed.

While step 1 fails, the old connection serves until its login is nearly over. Requests then wait for as long
as the locks allow. Only after that does the old connection re-authenticate, which helps at a broker's limit
of connections. If that fails too, no connection can renew the locks, and they are lost.
"""

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress

from kafkawire.errors import KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES, Connection
from kraft.client.retries import RESTARTS, Backoff


class Handover:
    """Step 1 for one connection. Until `awaited_until`, requests wait rather than re-authenticate."""

    def __init__(
        self, cluster: ClusterClient, broker: int, wake: Callable[[object], None], awaited_until: float
    ) -> None:
        self.purpose = cluster.new_purpose("share")
        self.awaited_until = awaited_until
        self.retry_at = -math.inf
        self.connecting: asyncio.Task[Connection] | None = None
        self._cluster = cluster
        self._broker = broker
        self._wake = wake
        self._backoff = Backoff(RESTARTS)

    def successor(self, now: float) -> Connection | None:
        """The new connection, once it is open. Starts the attempt that is due.

        A connection that has become due for a re-authentication counts as a failed attempt. No failure is
        raised: the re-authentication will meet a permanent failure too.
        """
        if self.connecting is None and now >= self.retry_at:
            self.connecting = asyncio.create_task(self._cluster.connection(self._broker, self.purpose))
            self.connecting.add_done_callback(self._wake)
        if self.connecting is None or not self.connecting.done():
            return None
        with suppress(KafkaError, *CONNECTION_FAILURES):  # the cluster has logged the failure
            new = None if self.connecting.cancelled() else self.connecting.result()
            if new is not None and new.is_open and now < new.login_ages.renew_at:
                return new
        self._cluster.close_purpose(self.purpose)
        self.connecting = None
        self.retry_at = now + self._backoff.fail(now)
        return None

    def cancel(self) -> None:
        """End the attempt, or close the new connection."""
        if self.connecting is not None:
            self.connecting.cancel()
        self._cluster.close_purpose(self.purpose)
