"""Brokers that metadata reach late: the feed stands still for a while, and everything else goes on."""

from __future__ import annotations

from kraft.broker.broker import BrokerServer
from metadata.delta import MetadataDelta


class LateBroker(BrokerServer):
    """A `BrokerServer` whose metadata can be held back."""

    _is_held_back = False
    _missed: MetadataDelta | None = None

    def hold_back(self) -> None:
        """Tell the broker of no new metadata."""
        self._is_held_back = True

    def catch_up(self) -> None:
        """Tell the broker of everything that it missed, at once."""
        self._is_held_back = False
        missed, self._missed = self._missed, None
        if missed is not None:
            self.on_metadata(missed)

    def on_metadata(self, delta: MetadataDelta) -> None:
        """See `MetadataPublisher`. An image has all of those before it, so that the newest one is enough."""
        if self._is_held_back:
            self._missed = delta
        else:
            super().on_metadata(delta)
