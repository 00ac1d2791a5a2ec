"""kombu's transport for the scheme `kraft`: one connection, with its channels."""

import sys
import time
from itertools import count
from typing import Any, Self

from amqp.exceptions import RecoverableConnectionError
from kombu.transport import base

from kraft.celery.channel import Channel
from kraft.celery.client import SharedClient
from kraft.celery.doorbell import Doorbell
from kraft.celery.envelopes import note_task
from kraft.celery.options import DEFAULT_PORT, options_of
from kraft.celery.routing import EXCHANGE_TYPES, Declarations
from kraft.celery.worker import install_bootstep
from kraft.version import __version__

install_bootstep()


class Management(base.Management):  # type: ignore[misc]
    """Serves `celery list bindings`."""

    def get_bindings(self) -> list[dict[str, str]]:
        """The shared queues' bindings, in the form of RabbitMQ's management API."""
        return [
            {"destination": queue, "source": exchange, "routing_key": key}
            for queue, exchange, key in self.transport.client.default_channel.list_bindings()
        ]


class Transport(base.Transport):  # type: ignore[misc]
    """The client's thread talks to the brokers, so locks are renewed while a task blocks the main thread."""

    Management = Management
    driver_type = "kraft"
    driver_name = "kraft-node"
    default_port = DEFAULT_PORT
    implements = base.Transport.implements.extend(asynchronous=True, exchange_type=EXCHANGE_TYPES)
    connection_errors = (RecoverableConnectionError,)
    recoverable_connection_errors = connection_errors

    def __init__(self, client: Any, **_: object) -> None:
        super().__init__(client)
        self.declared = Declarations()
        self.channels: list[Channel] = []
        self._channel_ids = count(1)
        self._shared: SharedClient | None = None
        self._doorbell: Doorbell | None = None
        self._hub: Any = None
        if (signals := sys.modules.get("celery.signals")) is not None:
            signals.before_task_publish.connect(note_task)
        # A starting worker asks the others for revoked tasks, but only on the transports that Celery lists.
        if (mingle := sys.modules.get("celery.worker.consumer.mingle")) is not None:
            mingle.Mingle.compatible_transports |= {self.driver_type}

    @property
    def default_connection_params(self) -> dict[str, object]:
        """The parts that a URL may leave out."""
        return {"hostname": "localhost", "port": DEFAULT_PORT}

    def driver_version(self) -> str:
        """The version for `celery report`."""
        return __version__

    @property
    def is_own_process(self) -> bool:
        """False in a forked child, until the child uses the connection."""
        return self._shared is None or not self._shared.runtime.is_forked

    @property
    def shared(self) -> SharedClient:
        """The client. A forked child gets its own client, and none of the parent's consumers."""
        if self._shared is None:
            raise RecoverableConnectionError("The connection is closed.")
        if self._shared.runtime.is_forked:
            for channel in self.channels:
                channel.forget_consumers()
            self._close_doorbell()
            self._shared = SharedClient.acquire(self._shared.options)
        return self._shared

    @property
    def doorbell(self) -> Doorbell:
        """The doorbell of all channels. A connection that only publishes has none."""
        if self._doorbell is None:
            self._doorbell = Doorbell()
        return self._doorbell

    def _close_doorbell(self) -> None:
        doorbell = self._doorbell
        hub = self._hub
        self._doorbell = None
        self._hub = None
        if doorbell is not None:
            # A forked child shares the parent's epoll object.
            if hub is not None and self.is_own_process and doorbell.fileno() in hub.readers:
                hub.remove(doorbell.fileno())
            doorbell.close()

    def establish_connection(self) -> Self:
        """Connect to a broker; raises SettingsError, SecurityError or a connection error."""
        if self._shared is None:
            self._shared = SharedClient.acquire(options_of(self.client))
        return self

    def close_connection(self, _: object) -> None:
        """Close the channels, and the client after its last connection."""
        try:
            for channel in list(self.channels):
                channel.close()
        finally:
            self._close_doorbell()
            shared = self._shared
            self._shared = None
            if shared is not None:
                shared.release()

    def create_channel(self, _: object) -> Channel:
        """Open a channel."""
        self.channels.append(channel := Channel(self, next(self._channel_ids)))
        return channel

    def close_channel(self, channel: Channel) -> None:
        """Close a channel."""
        channel.close()

    def drain_events(self, _: object, timeout: float | None = None, **__: object) -> None:
        """Pass one message to its consumer; raises TimeoutError after `timeout` seconds."""
        deadline = None if timeout is None else time.monotonic() + timeout
        while self.shared and not self._deliver():
            left = None if deadline is None else deadline - time.monotonic()
            if left is not None and left <= 0:
                raise TimeoutError("timed out")
            self.doorbell.wait(left)

    def register_with_event_loop(self, _: object, loop: Any) -> None:
        """Let the worker's event loop deliver messages."""
        self._hub = loop
        loop.add_reader(self.doorbell.fileno(), self._deliver)

    def _deliver(self) -> bool:
        """Deliver at most one message, so the worker sends acknowledgements between two tasks."""
        # The newest channel is the worker's remote control, which must not wait for the tasks.
        has_delivered = any(channel.deliver() for channel in self.channels[::-1])
        if (doorbell := self._doorbell) is not None and not self._has_messages():
            doorbell.clear()
            if self._has_messages():
                doorbell.ring()
        return has_delivered

    def _has_messages(self) -> bool:
        return any(channel.has_messages for channel in self.channels)
