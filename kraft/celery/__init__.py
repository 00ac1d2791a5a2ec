"""The Celery transport, `broker_url = "kraft://host:9092"`. Importing this package registers the scheme.

kombu has no entry point group for transports, but loads the group `kombu.serializers` in every Celery
program. This package is listed there, so it must stay light: the transport loads with the first connection.
"""

from kombu.transport import TRANSPORT_ALIASES

__all__ = ["DeadLetterError"]

NO_SERIALIZER = (None, None, "application/x-kraft-transport")
"""The entry point's value: a serializer without an encoder and a decoder, which kombu never uses."""


class DeadLetterError(Exception):
    """The result of a task that has become a dead letter without an error of its own."""


TRANSPORT_ALIASES.setdefault("kraft", "kraft.celery.transport:Transport")
