"""Watches a broker's contact with its cluster, and steps aside when the broker cannot do its job.

A broker that is disconnected (`isolation`) refuses its replicated partitions itself. A broker that only other
brokers cannot reach is relieved by the controller, to which all brokers report their broken links. Either way
the broker logs one line and fails `/health`. Without replicated partitions nobody could take over, and the
broker goes on.
"""

from collections.abc import Callable
from math import inf
from typing import Final

from kraft.process.events import Events
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.cluster.isolation import Isolation
from kraft.server.broker.cluster.lifecycle import BrokerLifecycle
from kraft.server.broker.part import Part
from kraft.server.system.loop_watch import LONG_STALL
from kraft.server.transport.limits import DEFAULT_LIMITS
from metadata.image import MetadataImage
from metadata.machines import count_machines, machines_of

REDIAL: Final = 1.0
"""Least seconds for which a link is down before it is reported. A link that was only reset is back sooner."""


class ContactWatch(Part):
    """Calls `roles_changed` when the broker is disconnected, and when the broker is back."""

    def __init__(
        self,
        base: BrokerBase,
        isolation: Isolation,
        lifecycle: BrokerLifecycle,
        roles_changed: Callable[[], None],
    ) -> None:
        self._roles_changed = roles_changed
        self._isolation = isolation
        self._lifecycle = lifecycle
        self._replicas = base.replicas
        self._metadata = base.metadata
        self._unreachable = base.broker_links.unreachable
        session_timeout = base.configuration.seconds("broker.session.timeout.ms")
        # A paused broker loses its links after `dead_after`, and still has the rest of its session.
        self._report_after = max(REDIAL, session_timeout - DEFAULT_LIMITS.dead_after)
        self._down_for: dict[int, float] = {}
        """Running time without a link, by the epoch of the other, unfenced broker."""
        self._ticked_at = -inf
        self.is_aside = False
        self._events = Events("broker")

    def tick(self, now: float) -> None:
        """Report broken links, and step aside or return."""
        elapsed = now - self._ticked_at
        self._ticked_at = now
        ran = elapsed if elapsed < LONG_STALL else 0.0  # a pause of this process is no silence of others
        image = self._metadata.image
        is_alone = len(image.brokers) == 1 and self._replicas.local_id in image.brokers
        if is_alone and not self.is_aside and not self._down_for:
            return  # the only broker has no links to watch, and is its own majority
        self._report_links(image, ran)
        disconnected = self._isolation.disconnected_because(now, ran)
        reason = disconnected or self._unreachable_because(image)
        is_aside = reason is not None and image.topics.most_replicas > 1
        was_disconnected = self._replicas.is_disconnected
        self._replicas.set_disconnected(is_aside and disconnected is not None)
        if is_aside and not self.is_aside:
            self._events.warning("broker.stepped_aside", reason=reason)
        elif self.is_aside and not is_aside:
            self._events.info("broker.returned")
        self.is_aside = is_aside
        if self._replicas.is_disconnected != was_disconnected:
            self._roles_changed()

    def _report_links(self, image: MetadataImage, ran: float) -> None:
        self._down_for = {
            broker.epoch: self._down_for.get(broker.epoch, 0.0) + ran
            for broker in map(image.brokers.get, self._unreachable())
            if broker is not None and not broker.fenced
        }
        unreachable = tuple(epoch for epoch, down in self._down_for.items() if down >= self._report_after)
        if unreachable != self._lifecycle.unreachable:
            self._lifecycle.unreachable = unreachable
            self._lifecycle.heartbeat_now()

    def _unreachable_because(self, image: MetadataImage) -> str | None:
        others = self._lifecycle.unreachable_from
        own = image.brokers.get(self._replicas.local_id)
        if not others or own is None:
            return None
        if 2 * len(machines_of(image.brokers, others)) <= count_machines(image.active_brokers()):
            return None
        address = f"{own.node_endpoint.host}:{own.node_endpoint.port}"
        return f"brokers {', '.join(map(str, others))} cannot reach this broker at {address}"
