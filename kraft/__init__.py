"""A Kafka-compatible cluster in Python, and a client for any Kafka: start with `kraft.connect`.

Each name loads its module on first use, so neither the client nor a node pays for the other.
"""

TYPE_CHECKING = False

_EXPORTS = {
    "connect": "kraft.sdk.client",
    "Client": "kraft.sdk.client",
    "ClientSettings": "kraft.sdk.settings.keywords",
    "Telemetry": "kraft.sdk.telemetry.providers",
    "Topic": "kraft.sdk.topic",
    "Reader": "kraft.sdk.reading.reader",
    "ReadOptions": "kraft.sdk.reading.options",
    "BackgroundHandler": "kraft.sdk.reading.background",
    "Record": "kraft.sdk.reading.records",
    "Batch": "kraft.sdk.reading.records",
    "Table": "kraft.sdk.reading.table",
    "Queue": "kraft.sdk.queues.queue",
    "QueueOptions": "kraft.sdk.queues.options",
    "Task": "kraft.sdk.queues.tasks",
    "Processor": "kraft.sdk.flows.processing",
    "RecordTransaction": "kraft.sdk.flows.processing",
    "Transaction": "kraft.sdk.flows.transactions",
    "TopicPartition": "kraft.client.consuming.offset_lookup",
    "RecordMetadata": "kraft.sdk.outgoing",
    "Health": "kraft.sdk.health",
    "BrokerHealth": "kraft.sdk.health",
    "ReaderHealth": "kraft.sdk.health",
    "Serializer": "kraft.sdk.serializers",
    "JSON": "kraft.sdk.serializers",
    "JsonValue": "kraft.sdk.serializers",
    "PlainKey": "kraft.sdk.serializers",
    "optional": "kraft.sdk.serializers",
    "SchemaRegistry": "kraft.sdk.schemas.registry",
    "ErrorCode": "kafkawire.errors",
    "KafkaError": "kafkawire.errors",
    "BufferFullError": "kraft.sdk.errors",
    "ClientClosedError": "kraft.sdk.errors",
    "CommitFailedError": "kraft.sdk.errors",
    "DeserializationError": "kraft.sdk.errors",
    "IncompatibleSchemaError": "kraft.sdk.schemas.errors",
    "HandlerError": "kraft.sdk.errors",
    "HandlerTimeoutError": "kraft.sdk.errors",
    "OpenTransactionError": "kraft.sdk.errors",
    "OutcomeUnknownError": "kraft.client.errors",
    "ProducerFencedError": "kraft.sdk.errors",
    "RecordTooLargeError": "kraft.sdk.errors",
    "RegistryError": "kraft.sdk.schemas.errors",
    "ReplyTimeoutError": "kraft.sdk.errors",
    "SecurityError": "kraft.client.errors",
    "SerializationError": "kraft.sdk.errors",
    "SettingsError": "kraft.client.errors",
    "TopicExistsError": "kraft.sdk.errors",
    "TransactionAbortedError": "kraft.sdk.errors",
    "UnknownTopicError": "kraft.sdk.errors",
    "UnreachableError": "kraft.sdk.errors",
    "UsageError": "kraft.sdk.errors",
}
"""The module of each public name, in the order of the reference page."""

_PACKAGES = ("sync", "testing")

if TYPE_CHECKING:
    from kafkawire.errors import ErrorCode as ErrorCode
    from kafkawire.errors import KafkaError as KafkaError
    from kraft import sync as sync
    from kraft import testing as testing
    from kraft.client.consuming.offset_lookup import TopicPartition as TopicPartition
    from kraft.client.errors import OutcomeUnknownError as OutcomeUnknownError
    from kraft.client.errors import SecurityError as SecurityError
    from kraft.client.errors import SettingsError as SettingsError
    from kraft.sdk.client import Client as Client
    from kraft.sdk.client import connect as connect
    from kraft.sdk.errors import BufferFullError as BufferFullError
    from kraft.sdk.errors import ClientClosedError as ClientClosedError
    from kraft.sdk.errors import CommitFailedError as CommitFailedError
    from kraft.sdk.errors import DeserializationError as DeserializationError
    from kraft.sdk.errors import HandlerError as HandlerError
    from kraft.sdk.errors import HandlerTimeoutError as HandlerTimeoutError
    from kraft.sdk.errors import OpenTransactionError as OpenTransactionError
    from kraft.sdk.errors import ProducerFencedError as ProducerFencedError
    from kraft.sdk.errors import RecordTooLargeError as RecordTooLargeError
    from kraft.sdk.errors import ReplyTimeoutError as ReplyTimeoutError
    from kraft.sdk.errors import SerializationError as SerializationError
    from kraft.sdk.errors import TopicExistsError as TopicExistsError
    from kraft.sdk.errors import TransactionAbortedError as TransactionAbortedError
    from kraft.sdk.errors import UnknownTopicError as UnknownTopicError
    from kraft.sdk.errors import UnreachableError as UnreachableError
    from kraft.sdk.errors import UsageError as UsageError
    from kraft.sdk.flows.processing import Processor as Processor
    from kraft.sdk.flows.processing import RecordTransaction as RecordTransaction
    from kraft.sdk.flows.transactions import Transaction as Transaction
    from kraft.sdk.health import BrokerHealth as BrokerHealth
    from kraft.sdk.health import Health as Health
    from kraft.sdk.health import ReaderHealth as ReaderHealth
    from kraft.sdk.outgoing import RecordMetadata as RecordMetadata
    from kraft.sdk.queues.options import QueueOptions as QueueOptions
    from kraft.sdk.queues.queue import Queue as Queue
    from kraft.sdk.queues.tasks import Task as Task
    from kraft.sdk.reading.background import BackgroundHandler as BackgroundHandler
    from kraft.sdk.reading.options import ReadOptions as ReadOptions
    from kraft.sdk.reading.reader import Reader as Reader
    from kraft.sdk.reading.records import Batch as Batch
    from kraft.sdk.reading.records import Record as Record
    from kraft.sdk.reading.table import Table as Table
    from kraft.sdk.schemas.errors import IncompatibleSchemaError as IncompatibleSchemaError
    from kraft.sdk.schemas.errors import RegistryError as RegistryError
    from kraft.sdk.schemas.registry import SchemaRegistry as SchemaRegistry
    from kraft.sdk.serializers import JSON as JSON
    from kraft.sdk.serializers import JsonValue as JsonValue
    from kraft.sdk.serializers import PlainKey as PlainKey
    from kraft.sdk.serializers import Serializer as Serializer
    from kraft.sdk.serializers import optional as optional
    from kraft.sdk.settings.keywords import ClientSettings as ClientSettings
    from kraft.sdk.telemetry.providers import Telemetry as Telemetry
    from kraft.sdk.topic import Topic as Topic
    from kraft.version import __version__ as __version__
else:
    __all__ = list(_EXPORTS)

    def __getattr__(name: str) -> object:
        if name == "__version__":
            from kraft.version import __version__

            return __version__
        if name not in _EXPORTS and name not in _PACKAGES:
            raise AttributeError(f"module 'kraft' has no attribute {name!r}")
        from importlib import import_module

        if name in _PACKAGES:
            return import_module(f"kraft.{name}")
        globals()[name] = getattr(import_module(_EXPORTS[name]), name)
        return globals()[name]

    def __dir__() -> list[str]:
        return [*_EXPORTS, *_PACKAGES]
